"""JupyterHub: creates its schema, manages users, groups and tokens, and starts again."""

import pathlib
import sys

from webapp import DATABASE, PORT, Api, expect, serving

TOKEN = "the-token-of-the-test-service"
CONFIG = f"""
from jupyterhub.proxy import Proxy

class NoProxy(Proxy):
    # The test calls the hub directly and starts no notebook, so nothing needs a route.
    async def add_route(self, routespec, target, data): pass
    async def delete_route(self, routespec): pass
    async def get_all_routes(self): return {{}}

c.Proxy.should_start = False
c.JupyterHub.proxy_class = NoProxy
c.JupyterHub.authenticator_class = "null"
c.JupyterHub.db_url = "postgresql+psycopg2://root@{DATABASE}/defaultdb"
c.JupyterHub.hub_bind_url = "http://127.0.0.1:{PORT}"
c.JupyterHub.log_level = "WARN"
c.JupyterHub.services = [dict(name="test", api_token="{TOKEN}")]
c.JupyterHub.load_roles = [dict(name="admin", services=["test"])]
"""

pathlib.Path("jupyterhub_config.py").write_text(CONFIG)
HUB = [sys.executable, "-m", "jupyterhub"]
admin = Api("/hub/api", f"token {TOKEN}")

with serving(HUB, "/hub/health"):
    users = {}
    for name in ["ada", "grace"]:
        admin("POST", f"/users/{name}")
        token = admin("POST", f"/users/{name}/tokens", expires_in=86400)["token"]
        users[name] = Api("/hub/api", f"token {token}")
    admin("POST", "/users/ada", status=409)
    admin("POST", "/groups/staff", users=list(users))
    expect(users["grace"]("GET", "/user")["groups"], ["staff"])
    expect([user["name"] for user in admin("GET", "/users?name_filter=RAC")], ["grace"])
    admin("PATCH", "/users/ada", name="lovelace")
    admin("DELETE", "/users/grace")
    users["grace"]("GET", "/user", status=403)

# The second start inspects the existing schema.
with serving(HUB, "/hub/health"):
    expect(admin("GET", "/groups/staff")["users"], ["lovelace"])
    expect(users["ada"]("GET", "/user")["name"], "lovelace")
