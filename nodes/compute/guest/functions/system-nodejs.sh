#!/bin/sh
# system-nodejs.sh INTERPRETER NPM …: fills ./lang with links to the system's programs. nodejs.sh is appended to this file.
# The name of the cached runtime has a hash of this file.
set -eu

mkdir -p lang/bin lang/lib/node_modules/npm/bin lang/ssl
ln -s "$1" lang/bin/node
ln -s "$2" lang/lib/node_modules/npm/bin/npm-cli.js
shift 2
