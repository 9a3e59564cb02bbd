# An application on crdb: Gitea, behind Envoy and with TLS, as the user of a CrdbUser. Change the
# zone names to yours. To create its first administrator:
#   kubectl exec deploy/gitea -- gitea -c /var/lib/gitea/app.ini admin user create --admin \
#     --username ada --email ada@example.com --random-password
apiVersion: crdb.dev/v1alpha1
kind: CrdbCluster
metadata:
  name: crdb
spec:
  version: v0.2.0
  profile: Dev
  tls:
    mode: OperatorCA
  topology:
    regions:
      - name: r1
        zones: [r1-a, r1-b, r1-c]
  nodeDefaults:
    storage:
      data:
        size: 2Gi
  pools:
    - {name: a, region: r1, zone: r1-a, nodes: 2}
    - {name: b, region: r1, zone: r1-b, nodes: 1}
    - {name: c, region: r1, zone: r1-c, nodes: 1}
  loadBalancer:
    type: Envoy
    envoy:
      replicas: 1
  databases:
    - {name: gitea, create: true, owner: gitea, dialect: postgresql}
---
apiVersion: crdb.dev/v1alpha1
kind: CrdbUser
metadata:
  name: gitea
spec:
  cluster: crdb
  database: gitea
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: gitea
data:
  # Gitea's driver takes the password and the CA from the environment.
  app.ini: |
    WORK_PATH = /var/lib/gitea
    [database]
    DB_TYPE = postgres
    HOST = crdb-sql:26257
    NAME = gitea
    USER = gitea
    SSL_MODE = verify-full
    [server]
    DISABLE_SSH = true
    OFFLINE_MODE = true
    [service]
    DISABLE_REGISTRATION = true
    [security]
    INSTALL_LOCK = true
    SECRET_KEY_URI = file:/var/lib/gitea/secret-key
    [indexer]
    ISSUE_INDEXER_TYPE = db
    [cron.update_checker]
    ENABLED = false
---
# The Git repositories, which are files. Everything else is in the database.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: gitea
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests: {storage: 2Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gitea
spec:
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: gitea}
  template:
    metadata:
      labels: {app: gitea}
    spec:
      securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: gitea}}
        - {name: config, configMap: {name: gitea}}
        - {name: crdb, secret: {secretName: gitea-credentials, defaultMode: 288}}    # 0440
      containers:
        - name: gitea
          image: gitea/gitea:1.25.5-rootless
          workingDir: /var/lib/gitea
          # Gitea adds generated tokens to app.ini, so it gets a copy.
          command:
            - sh
            - -ec
            - |
              [ -f app.ini ] || cp /config/app.ini .
              [ -s secret-key ] || gitea generate secret SECRET_KEY > secret-key
              exec gitea -c /var/lib/gitea/app.ini web
          env:
            - {name: HOME, value: /var/lib/gitea}
            - {name: TMPDIR, value: /tmp}
            - {name: USER, value: git}
            - {name: PGSSLROOTCERT, value: /etc/crdb/ca.crt}
            - name: PGPASSWORD
              valueFrom: {secretKeyRef: {name: gitea-credentials, key: password}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/gitea}
            - {name: config, mountPath: /config}
            - {name: crdb, mountPath: /etc/crdb}
          readinessProbe:
            tcpSocket: {port: 3000}
---
apiVersion: v1
kind: Service
metadata:
  name: gitea
spec:
  selector: {app: gitea}
  ports:
    - {name: http, port: 3000}
