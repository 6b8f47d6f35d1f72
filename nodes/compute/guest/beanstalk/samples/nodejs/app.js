// The application of an environment that has no version.
const http = require("node:http");
const os = require("node:os");

const page = `<!doctype html>
<title>Sample application</title>
<h1>Your Node.js environment is running</h1>
<p>This is the sample application of Elastic Beanstalk, on ${os.hostname()}. Deploy a version to replace it.</p>
`;

http
  .createServer((request, response) => {
    response.setHeader("Content-Type", "text/html; charset=utf-8");
    response.end(page);
  })
  .listen(process.env.PORT);
