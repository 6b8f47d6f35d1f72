#!/bin/sh
# Unpacks the tarball on standard input into /tmp/root, where no symbolic link is followed.
set -eu

timeout 3600 tar --extract --file=- --directory=/tmp/root --numeric-owner --same-owner --same-permissions \
    --warning=no-timestamp --anchored --exclude='dev/*' --exclude='./dev/*' ${COMPRESSION:+"--$COMPRESSION"}
if [ ! -f /tmp/root/usr/lib/systemd/systemd ] && [ ! -f /tmp/root/lib/systemd/systemd ]; then
    echo 'E: the archive is not a root file system with systemd'
    exit 1
fi
chmod 755 /tmp/root
