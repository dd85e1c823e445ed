# Lets `docker compose up` start the three nodes from here.
name: vikdb
include: [deploy/compose.yaml]
