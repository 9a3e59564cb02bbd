"""Airflow: migrates, and runs a DAG whose tasks pass a value through the database."""

import os
import pathlib
import subprocess
import sys

DAG = """
from airflow.sdk import dag, task

@dag
def handover():
    @task
    def produce():
        return {"rows": 3}

    @task
    def consume(value):
        assert value == {"rows": 3}

    consume(produce())

handover()
"""

home = pathlib.Path.cwd()
(home / "dags").mkdir()
(home / "dags/handover.py").write_text(DAG)
database = os.environ["DATABASE_ADDRESS"]
os.environ.update(
    AIRFLOW_HOME=str(home),
    AIRFLOW__CORE__LOAD_EXAMPLES="false",
    AIRFLOW__DATABASE__SQL_ALCHEMY_CONN=f"postgresql+psycopg2://root@{database}/defaultdb",
)
for command in ["db migrate", "dags reserialize", "dags test handover"]:
    subprocess.run([sys.executable, "-m", "airflow", *command.split()], check=True)
