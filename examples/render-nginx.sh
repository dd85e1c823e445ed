#!/bin/sh
# Keeps nginx's upstreams in step with a folder of addresses:
#
#     vikdb watch -state services/web/ -- ./render-nginx.sh
#
# It rejects values that are not addresses, so that whoever can write a key cannot write directives.
set -e

servers=$(jq -r 'to_entries[]
  | if .value | test("\\A[0-9.]+:[0-9]+\\z") then "server \(.value);" else error("\(.key) is not an address") end')
cat >nginx.conf.new <<CONF
pid nginx.pid;
events {}
http {
    access_log off;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    upstream web { ${servers:-server 127.0.0.1 down;} }
    server { listen 127.0.0.1:8000; location / { proxy_pass http://web; } }
}
CONF
nginx -p "$PWD" -e error.log -c nginx.conf.new -t -q
mv nginx.conf.new nginx.conf
# In production, use `systemctl reload-or-restart nginx`. pkill checks the name, because the id may have been reused.
pkill -HUP -F nginx.pid -x nginx 2>/dev/null || nginx -p "$PWD" -e error.log -c nginx.conf
echo "loaded $servers" | xargs
