# The owner of the database of production.yaml. The operator generates a password, and writes it
# with ready URLs to the Secret app-credentials.
apiVersion: crdb.dev/v1alpha1
kind: CrdbUser
metadata:
  name: app
spec:
  cluster: crdb
  database: app
  # For tables that other users create there.
  grants:
    - {target: AllTables, database: app, privileges: [SELECT, INSERT, UPDATE, DELETE]}
    - {target: AllSequences, database: app, privileges: [USAGE]}
