"""Keycloak: applies its change log, manages a realm with users and a group, and starts again."""

import json
import os
import shutil
import subprocess
import urllib.parse
import urllib.request

from webapp import DATABASE, PORT, Api, expect, serving

PASSWORD = "the-Password-0f-the-test"
shutil.copytree(os.environ["APP_DIR"], "keycloak")
os.environ |= {
    "KC_BOOTSTRAP_ADMIN_USERNAME": "ada",
    "KC_BOOTSTRAP_ADMIN_PASSWORD": PASSWORD,
    "JAVA_OPTS_APPEND": "-XX:TieredStopAtLevel=1",
}
START = f"""keycloak/bin/kc.sh start --optimized --cache=local --hostname-strict=false --http-enabled=true
    --http-host=127.0.0.1 --http-port={PORT} --db-username=root --db-url=jdbc:postgresql://{DATABASE}/defaultdb""".split()
# The script passes SIGTERM on to its JVM, which SIGKILL would leave running.
STOP = subprocess.Popen.terminate


def token(realm, user):
    form = {"grant_type": "password", "client_id": "admin-cli", "username": user, "password": PASSWORD}
    url = f"http://127.0.0.1:{PORT}/realms/{realm}/protocol/openid-connect/token"
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    return json.load(direct.open(url, urllib.parse.urlencode(form).encode()))["access_token"]


def admin(method, path, **body):
    return Api("/admin/realms", f"Bearer {token('master', 'ada')}")(method, path, **body)


with serving(START, "/realms/master", STOP):
    for realm in ["kept", "deleted"]:
        admin("POST", "", realm=realm, enabled=True)
        admin("POST", f"/{realm}/groups", name="readers")
        profile = {"email": "bob@example.com", "firstName": "Bob", "lastName": "B", "groups": ["readers"]}
        credentials = [{"type": "password", "value": PASSWORD}]
        admin("POST", f"/{realm}/users", username="bob", enabled=True, credentials=credentials, **profile)
    admin("POST", "/kept/users", status=409, username="bob")
    admin("DELETE", "/deleted")

with serving(START, "/realms/master", STOP):
    token("kept", "bob")
    expect(sorted(it["realm"] for it in admin("GET", "")), ["kept", "master"])
    group = admin("GET", "/kept/groups")[0]["id"]
    expect([it["username"] for it in admin("GET", f"/kept/groups/{group}/members")], ["bob"])
