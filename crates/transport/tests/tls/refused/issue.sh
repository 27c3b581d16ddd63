#!/bin/sh
# Writes the files beside it, of which rcgen with ring can make only some. Each NAME.pem has a
# certificate for `own.key`, followed by its authority. The key protects nothing.
set -eu
out=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT
cd "$work"

printf '%s\n' '[ca]' 'default_ca=it' '[it]' 'database=index' 'new_certs_dir=.' 'rand_serial=yes' \
    'unique_subject=no' 'policy=any' 'copy_extensions=copy' '[any]' 'commonName=supplied' >config
touch index
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$out/own.key"

sign() {
    openssl ca -batch -notext -config config -keyfile ca.key -in request \
        -startdate 20200101000000Z -enddate 40000101000000Z "$@"
}

# The name, the curve of the authority, the hash, the purposes, and the permitted names.
issue() {
    openssl req -new -newkey ec -pkeyopt "ec_paramgen_curve:$2" -nodes -keyout ca.key \
        -subj "/CN=$1" -addext basicConstraints=CA:TRUE -addext "nameConstraints=permitted;$5" \
        -out request
    sign -selfsign -md "$3" -out ca.pem

    openssl req -new -key "$out/own.key" -subj /CN=n1 -addext "extendedKeyUsage=$4" \
        -addext subjectAltName=DNS:n1.a.test,DNS:node.a.test,URI:spiffe://a.test/n1 -out request
    sign -cert ca.pem -md "$3" -out own.pem
    cat own.pem ca.pem >"$out/$1.pem"
}

issue good P-256 sha256 serverAuth,clientAuth DNS:a.test
issue p521 P-521 sha256 serverAuth,clientAuth DNS:a.test
issue sha512 P-256 sha512 serverAuth,clientAuth DNS:a.test
issue uri P-256 sha256 serverAuth,clientAuth URI:a.test
issue server P-256 sha256 serverAuth DNS:a.test
issue client P-256 sha256 clientAuth DNS:a.test
