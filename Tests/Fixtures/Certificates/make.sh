#!/usr/bin/env bash
# Makes the certificates that tests use, valid until 2120. The keys of the authorities are thrown away, but for those
# that tests renew.
set -euo pipefail
cd "$(dirname "$0")"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
first=20200101000000Z
last=21200101000000Z

touch "$work/index"
cat >"$work/ca.conf" <<CONFIG
[ca]
default_ca = tests
[tests]
database = $work/index
new_certs_dir = $work
rand_serial = yes
unique_subject = no
default_md = sha256
policy = any
[any]
commonName = supplied
CONFIG

sign() { # name, key, last day, extensions, then who signs
    openssl req -new -key "$2" -subj "/CN=VikDB tests: $1" -out "$work/request"
    openssl ca -batch -notext -config "$work/ca.conf" -startdate "$first" -enddate "$3" -in "$work/request" \
        -extfile <(echo "$4") -out "$1.pem" "${@:5}"
}

key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1"; }

authority() { # name
    key "$work/$1.key"
    sign "$1" "$work/$1.key" "$last" "basicConstraints = critical, CA:TRUE" -selfsign -keyfile "$work/$1.key"
}

certificate() { # name, key, last day, alternative names, and who signs: authority unless it is given
    sign "$1" "$2" "$3" "extendedKeyUsage = serverAuth, clientAuth
subjectAltName = $4" -cert "${5:-authority}.pem" -keyfile "$work/${5:-authority}.key"
}

authority authority
authority other-authority
# The same name and key as authority.pem had before.
cp authority.pem "$work/authority.pem"
sign authority "$work/authority.key" 20210101000000Z "basicConstraints = critical, CA:TRUE" \
    -selfsign -keyfile "$work/authority.key"
mv authority.pem former-authority.pem
mv "$work/authority.pem" .
key expired-authority.key
sign expired-authority expired-authority.key 20210101000000Z "basicConstraints = critical, CA:TRUE" \
    -selfsign -keyfile expired-authority.key
# As easy-rsa makes them: what it signs names its serial number.
key numbered-authority.key
sign numbered-authority numbered-authority.key "$last" "basicConstraints = critical, CA:TRUE
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid:always, issuer:always" -selfsign -keyfile numbered-authority.key
key "$work/intermediate.key"
sign intermediate "$work/intermediate.key" "$last" "basicConstraints = critical, CA:TRUE" \
    -cert authority.pem -keyfile "$work/authority.key"
key node.key
key client.key
certificate node node.key "$last" "DNS:localhost, IP:127.0.0.1, IP:::1"
certificate expired node.key 20210101000000Z "DNS:localhost, IP:127.0.0.1, IP:::1"
certificate client client.key "$last" "DNS:client"
certificate by-intermediate node.key "$last" "DNS:localhost, IP:127.0.0.1, IP:::1" intermediate
sign by-number node.key "$last" "authorityKeyIdentifier = keyid, issuer:always" \
    -cert numbered-authority.pem -keyfile numbered-authority.key
first=21100101000000Z
certificate future node.key "$last" "DNS:localhost, IP:127.0.0.1, IP:::1"
