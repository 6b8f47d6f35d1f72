#!/bin/sh
# Debian's packages ask this script before they start a service. Under yum, only a running service may be restarted.
# Otherwise an update would start a database that was stopped for a snapshot.

[ -n "${YUM_ACTIVE_UNITS-}" ] || exit 0
[ "$1" != --quiet ] || shift
[ "$2" != stop ] || exit 0
case $YUM_ACTIVE_UNITS in
*" $1 "* | *" $1.service "*) exit 0 ;;
*) exit 101 ;;
esac
