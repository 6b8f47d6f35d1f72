#!/bin/sh
# Runs in place of mount and its relatives. An image without Python gets the original programs.
name=${0##*/}
if [ -x /usr/bin/python3 ]; then
    exec /usr/bin/python3 -I -S /usr/local/lib/breakwater/disks.py "$name" "$@"
fi
case $name in
    disks) exit 0 ;;
    mount.*) exec /bin/mount -i "$@" ;;
    *) PATH=/usr/sbin:/usr/bin:/sbin:/bin exec "$name" "$@" ;;
esac
