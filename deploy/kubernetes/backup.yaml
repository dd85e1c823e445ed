# Continuous backup of the cluster in vikdb.yaml. Create a token with the right "backup", and a secret with the settings:
#
#     kubectl exec vikdb-0 -- vikdb token create archiver -allow backup -token-file /etc/vikdb/root.token
#     kubectl create secret generic vikdb-backup --from-env-file=backup.env
#     kubectl apply -f deploy/kubernetes/backup.yaml
#
# backup.env has ARCHIVE, FLAGS, VIKDB_TOKEN and rclone's variables, as shown in deploy/service/vikdb-backup.service.
# The endpoints are set below.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: vikdb-backup
  labels: &labels
    app.kubernetes.io/name: vikdb-backup
spec:
  # During an update two archivers share the archive, which is harmless.
  replicas: 1
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: archiver
          # Build it like the nodes' image, with --build-arg PACKAGES="rclone ca-certificates" -t vikdb-backup
          image: vikdb-backup
          # The shell splits FLAGS into words.
          command: [sh, -c, 'exec vikdb backup -follow "$ARCHIVE" $FLAGS']
          envFrom:
            - secretRef:
                name: vikdb-backup
          env:
            - name: VIKDB_ENDPOINTS
              value: http://vikdb-0.vikdb-nodes:8080,http://vikdb-1.vikdb-nodes:8080,http://vikdb-2.vikdb-nodes:8080
            - name: VIKDB_TLS_CA_FILE
              value: /etc/vikdb/ca.crt
            - name: HOME
              value: /tmp
            - name: TMPDIR
              value: /tmp
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: tmp
              mountPath: /tmp
            - name: authority
              mountPath: /etc/vikdb
              readOnly: true
      volumes:
        # It holds each full backup until that is uploaded. An emptyDir would block `kubectl drain`.
        - name: tmp
          ephemeral:
            volumeClaimTemplate:
              spec:
                accessModes: [ReadWriteOnce]
                resources:
                  requests:
                    storage: 10Gi
        - name: authority
          projected:
            sources:
              - secret:
                  name: vikdb-tls
                  optional: true
                  items: [{key: ca.crt, path: ca.crt}]
