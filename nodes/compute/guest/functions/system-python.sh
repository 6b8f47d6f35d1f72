#!/bin/sh
# system-python.sh INTERPRETER PACKAGE…: makes ./lang an empty virtual environment of the system's interpreter, so that
# functions see none of the system's packages, and installs packages into ./runtime.
# The name of the cached runtime has a hash of this file.
set -eu
interpreter=$1
shift

mkdir -p lang/bin
for name in python python3 "${interpreter##*/}"; do
    ln -s "$interpreter" "lang/bin/$name"
done
printf 'home = %s\ninclude-system-site-packages = false\n' "${interpreter%/*}" >lang/pyvenv.cfg

installer=$interpreter
if ! "$installer" -I -c 'import pip' 2>/dev/null; then
    "$interpreter" -I -m venv "$SCRATCH/venv" >&2
    installer=$SCRATCH/venv/bin/python
fi
# Only wheels are installed, so no package's code runs on the machine.
"$installer" -I -m pip install --quiet --disable-pip-version-check --no-cache-dir --no-input --no-compile \
    --only-binary=:all: --target=runtime "$@"
rm -rf runtime/bin
# Functions can't write these files.
"$interpreter" -I -m compileall -q -f --invalidation-mode=unchecked-hash -s "$PWD" -p /var "$PWD/runtime" >&2
# The node mounts its own file here.
touch runtime/bootstrap.py
