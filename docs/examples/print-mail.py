"""A mail server for trying the region: it prints each mail, and confirms subscriptions. Usage: print-mail.py PORT"""

import email
import email.policy
import re
import socketserver
import sys
import urllib.request


class Session(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        self.wfile.write(b"220 ready\r\n")
        for command in self.rfile:
            if command.startswith(b"DATA"):
                self.wfile.write(b"354 send it\r\n")
                self.receive()
            self.wfile.write(b"221 bye\r\n" if command.startswith(b"QUIT") else b"250 ok\r\n")

    def receive(self) -> None:
        lines = []
        while (line := self.rfile.readline()) not in (b".\r\n", b""):
            lines.append(line)
        mail = email.message_from_bytes(b"".join(lines), policy=email.policy.default)
        text = mail.get_content()
        if link := re.search(r"http\S+Action=ConfirmSubscription\S+", text):
            urllib.request.urlopen(link[0])
        # One write, so that mails that arrive together aren't mixed.
        sys.stdout.write(f"Subject: {mail['Subject']}\n{text}\n\n")
        sys.stdout.flush()


socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("127.0.0.1", int(sys.argv[1])), Session).serve_forever()
