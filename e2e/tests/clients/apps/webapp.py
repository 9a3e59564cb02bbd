"""A web application under test: its server process and its JSON API."""

import contextlib
import http.client
import json
import os
import subprocess

PORT = int(os.environ["APP_PORT"])
DATABASE = os.environ["DATABASE_ADDRESS"]


class Api:
    """A client that sends one Authorization header."""

    def __init__(self, prefix, authorization):
        self.prefix = prefix
        self.headers = {"Authorization": authorization, "Content-Type": "application/json"}

    def __call__(self, method, path, status=None, **body):
        """Returns the decoded response. It must have `status`, or by default report success."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", PORT)) as connection:
            payload = json.dumps(body) if body else None
            connection.request(method, self.prefix + path, payload, self.headers)
            response = connection.getresponse()
            text = response.read()
        is_expected = response.status == status if status else response.status < 300
        assert is_expected, f"{method} {path}: {response.status} {text[:500]}"
        return json.loads(text) if text and not status else None


def expect(found, expected):
    assert found == expected, f"found {found!r}, expected {expected!r}"


@contextlib.contextmanager
def serving(command, health_path, stop=subprocess.Popen.kill, **options):
    """Runs a server for the duration of a block. The test's timeout limits the wait for it."""
    assert not is_healthy(health_path), "an earlier server still runs"
    with subprocess.Popen(command, **options) as server:
        try:
            while not is_healthy(health_path):
                with contextlib.suppress(subprocess.TimeoutExpired):
                    raise SystemExit(f"the server exited with status {server.wait(0.1)}")
            yield
        finally:
            stop(server)


def is_healthy(path):
    try:
        Api("", "")("GET", path, status=200)
    except (OSError, AssertionError):
        return False
    return True
