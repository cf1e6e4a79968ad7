"""Local stand-ins for chat services and for a mail provider."""

import email
import email.policy
import ssl
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult

from support.authority import Authority
from support.sites import free_port


@contextmanager
def chat():
    """Yield a server that keeps its `requests`. A path with "revoked" gets a 404 that repeats the path."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"])).decode()
            requests.append(SimpleNamespace(path=self.path, headers=self.headers, body=body))
            self.send_response_only(404 if "revoked" in self.path else 202)
            self.end_headers()
            self.wfile.write(f"No hook {self.path}".encode() if "revoked" in self.path else b'{"success": true}')

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        try:
            yield SimpleNamespace(url=f"http://127.0.0.1:{server.server_port}", requests=requests)
        finally:
            server.shutdown()


@contextmanager
def mail(folder, scheme="smtp"):
    """Yield a server with TLS and a login that keeps its `messages`. Its `ca` is a file for SSL_CERT_FILE."""
    messages, authority, context = [], Authority(), ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    (folder / "mail.pem").write_bytes(b"".join(authority.issue(["localhost"])))
    (folder / "mail-ca.pem").write_bytes(authority.certificate)
    context.load_cert_chain(folder / "mail.pem")

    async def keep(server, session, envelope):
        messages.append((envelope.rcpt_tos, email.message_from_bytes(envelope.content, policy=email.policy.default)))
        return "250 OK"

    def authenticate(*arguments):
        return AuthResult(success=tuple(arguments[-1]) == (b"me@shop.test", b"pa/ss"), handled=False)

    tls = {"tls_context": context, "auth_required": True} if scheme == "smtp" else {"ssl_context": context, "auth_require_tls": False}
    server = Controller(SimpleNamespace(handle_DATA=keep), "127.0.0.1", free_port(), ready_timeout=60, authenticator=authenticate, **tls)
    server.start()
    try:
        url = f"{scheme}://me@shop.test:pa%2Fss@localhost:{server.port}?from=celery@shop.test&to=ops+celery@shop.test,dev@shop.test"
        yield SimpleNamespace(url=url, messages=messages, ca=str(folder / "mail-ca.pem"))
    finally:
        server.stop()
