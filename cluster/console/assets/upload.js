// Uploads files to a bucket, one after another. Each is the body of one request, which the browser reads from disk.
"use strict";

(() => {
  const form = document.getElementById("upload");
  const {files, folder, replace, token} = form.elements;
  const button = form.querySelector("button");
  const list = form.querySelector("ul");
  const {bucket, bytesMax} = form.dataset;

  // Resolves to the reason for a failure, or to nothing. Unlike fetch, XMLHttpRequest reports an upload's progress.
  function send(file, key, progress) {
    if (file.size > Number(bytesMax)) return `The file is larger than ${bytesMax / 2 ** 30} GiB. Use the AWS CLI.`;
    const query = new URLSearchParams({name: bucket, key, type: file.type, ...(replace.checked && {replace: "yes"})});
    const request = new XMLHttpRequest();
    request.open("POST", `${form.action}?${query}`);
    request.setRequestHeader("x-console-token", token.value);
    request.responseType = "json";
    request.upload.addEventListener("progress", event => (progress.value = event.loaded / (event.total || 1)));
    request.send(file);
    return new Promise(resolve => request.addEventListener("loadend", () => {
      if (request.status === 0) resolve("The connection was closed before the upload was confirmed.");
      else if (!request.response) resolve("The upload was refused. Reload the page: your session may have ended.");
      else if (request.status === 412) resolve("An object with this name exists.");
      else resolve(request.response.message);
    }));
  }

  function addRow(file) {
    const [row, name, progress] = ["li", "span", "progress"].map(tag => document.createElement(tag));
    name.textContent = file.name;
    progress.value = 0;
    progress.setAttribute("aria-label", file.name);
    row.append(name, progress);
    list.append(row);
    return progress;
  }

  const confirmLeaving = event => event.preventDefault();

  form.addEventListener("submit", async event => {
    event.preventDefault();
    const prefix = folder.value === "" || folder.value.endsWith("/") ? folder.value : `${folder.value}/`;
    list.replaceChildren();
    const queue = [...files.files].map(file => [file, addRow(file)]);
    let hasFailed = false;
    button.disabled = true;
    addEventListener("beforeunload", confirmLeaving);
    for (const [file, progress] of queue) {
      const failure = await send(file, prefix + file.name, progress);
      const result = document.createElement("span");
      result.className = failure ? "refused" : "stored";
      result.textContent = failure ?? "Uploaded";
      progress.replaceWith(result);
      hasFailed ||= Boolean(failure);
    }
    removeEventListener("beforeunload", confirmLeaving);
    button.disabled = false;
    if (!hasFailed) location.assign(`bucket?${new URLSearchParams({name: bucket, prefix})}`);
  });

  form.addEventListener("dragover", event => event.preventDefault());
  form.addEventListener("drop", event => {
    event.preventDefault();
    files.files = event.dataTransfer.files;
  });
  button.disabled = false;
})();
