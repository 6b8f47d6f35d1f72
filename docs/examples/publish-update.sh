#!/bin/sh
# Runs in an instance, as root. Builds a security update of the installed PostgreSQL, and makes a local repository with it the
# instance's only package source. Its changelog names two invented CVEs. With KIND=broken, the update's server can't start,
# and its installation deletes a data file.
set -eu
cd /srv
source=$(dpkg-query -W -f '${source:Package}' libpq5)
if [ ! -d originals ]; then
    mkdir originals
    # shellcheck disable=SC2046
    (cd originals && apt-get -qq download $(dpkg-query -W -f '${source:Package} ${Package}=${Version}\n' | sed -n "s/^$source //p"))
fi

# The new version has letters for the last digits. It is as long as the old one, so that it can replace it in programs.
old=$(dpkg-deb -f originals/libpq5_*.deb Version)
digits=${old##*[!0-9]}
if [ "${KIND-}" = broken ]; then letter=x; else letter=y; fi
new=${old%"$digits"}$(echo "$digits" | sed "s/./$letter/g")

architecture=$(dpkg --print-architecture)
suite=repository/dists/bookworm-security index=main/binary-$architecture/Packages
rm -rf repository tree
mkdir -p "$suite/${index%/*}"
for original in originals/*.deb; do
    package=$(dpkg-deb -f "$original" Package)
    dpkg-deb -R "$original" tree
    rm -f tree/DEBIAN/md5sums
    sed -i "s/$old/$new/" tree/DEBIAN/control
    gzip >"tree/usr/share/doc/$package/changelog.Debian.gz" <<END
$source ($new) bookworm-security; urgency=high

  * Check the length of a password. (CVE-2099-0001)
  * Check privileges on a view. (CVE-2099-0002)

 -- Example <updates@example.invalid>  $(date -R)
END
    LC_ALL=C find tree -path '*/bin/*' -type f -exec sed -i "s/$old/$new/g" {} +
    if [ "$package" = "$source" ] && [ "${KIND-}" = broken ]; then
        printf '#!/bin/sh\nexit 1\n' >"$(find tree -path '*/bin/postgres')"
        printf '#!/bin/sh\nrm -f /var/lib/postgresql/*/main/global/pg_control\n' >tree/DEBIAN/postinst
    fi
    deb=repository/$package.deb
    dpkg-deb -Zgzip -z1 --build tree "$deb" >/dev/null
    rm -r tree
    dpkg-deb -f "$deb"
    printf 'Filename: %s\nSize: %s\nSHA256: %s\n\n' "$package.deb" "$(stat -c %s "$deb")" "$(sha256sum <"$deb" | cut -c -64)"
done >"$suite/$index"

cat >"$suite/Release" <<END
Origin: Debian
Label: Debian-Security
Codename: bookworm-security
Date: $(date -Ru)
Architectures: $architecture
Components: main
SHA256:
 $(sha256sum <"$suite/$index" | cut -c -64) $(stat -c %s "$suite/$index") $index
END
rm -f /etc/apt/sources.list.d/*
echo 'deb [trusted=yes] file:/srv/repository bookworm-security main' >/etc/apt/sources.list
apt-get -qq update
echo "published $new"
