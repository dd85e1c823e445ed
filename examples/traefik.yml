# Traefik's static configuration, with which it polls a key for its routes. For HTTPS, add `tls: {ca: ca.pem}`.
#
#     vikdb token create traefik -allow read:traefik/
#     vikdb sync traefik traefik/          # a directory with routes.yaml
#
# Store the routes before you start Traefik, which polls less and less often while the key is missing. It keeps its last
# configuration while the key is missing or its node is down, so deploy an empty file to remove all routes.
providers:
  http:
    endpoint: http://localhost:8080/raw/traefik/routes.yaml
    pollInterval: 1s
    headers:
      Authorization: Bearer traefik.SECRET
