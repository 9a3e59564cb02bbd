"""Gitea: migrates, manages repositories and issues, and starts again."""

import base64
import getpass
import os
import pathlib
import shutil
import subprocess

from webapp import DATABASE, PORT, Api, expect, serving

PASSWORD = "the-Password-0f-the-test"
HOME = pathlib.Path.cwd()
CONFIG = f"""
WORK_PATH = {HOME}
[database]
DB_TYPE = postgres
HOST = {DATABASE}
USER = root
NAME = defaultdb
DB_RETRIES = 1
[server]
HTTP_ADDR = 127.0.0.1
HTTP_PORT = {PORT}
LOCAL_ROOT_URL = http://127.0.0.1:{PORT}/
OFFLINE_MODE = true
DISABLE_SSH = true
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
[indexer]
ISSUE_INDEXER_TYPE = db
[log]
LEVEL = Warn
"""

(HOME / "app.ini").write_text(CONFIG)
GITEA = [shutil.copy(pathlib.Path(os.environ["APP_DIR"], "gitea"), HOME), "-c", HOME / "app.ini"]
user = {"env": os.environ | {"USER": getpass.getuser()}}
if os.geteuid() == 0:
    # Gitea does not run as root.
    user = {"user": "nobody", "env": os.environ | {"USER": "nobody"}}
    for path in [HOME, HOME / "app.ini"]:
        shutil.chown(path, "nobody")

subprocess.run([*GITEA, "migrate"], check=True, **user)
create = f"admin user create --admin --username ada --email ada@example.com --password {PASSWORD}"
subprocess.run([*GITEA, *create.split()], check=True, **user)
api = Api("/api/v1", "Basic " + base64.b64encode(f"ada:{PASSWORD}".encode()).decode())

with serving([*GITEA, "web"], "/api/healthz", **user):
    for name in ["kept", "deleted"]:
        api("POST", "/user/repos", name=name, auto_init=True)
        repo = f"/repos/ada/{name}"
        label = api("POST", f"{repo}/labels", name="urgent", color="#336699")["id"]
        for number, title in enumerate(["Slow scan", "Lost row", "Slow start"], 1):
            expect(api("POST", f"{repo}/issues", title=title, labels=[label])["number"], number)
        api("POST", f"{repo}/issues/2/comments", body="Like #1")
        api("PATCH", f"{repo}/issues/3", state="closed")
    api("POST", "/user/repos", status=409, name="kept")
    api("DELETE", "/repos/ada/deleted")

# The second start compares the existing schema with the expected one.
with serving([*GITEA, "web"], "/api/healthz", **user):
    found = api("GET", "/repos/ada/kept/issues?q=slow&labels=urgent&state=open")
    expect([issue["title"] for issue in found], ["Slow scan"])
    expect([repo["open_issues_count"] for repo in api("GET", "/repos/search")["data"]], [2])
