#!/bin/sh
# Copies /tmp/root into a new ext4 file system in the empty, sparse file that is open as descriptor 3.
set -eu

echo 'I: writing the disk'
# The features are named, because newer defaults are unknown to fuse2fs 1.47.0. Discarding marks the inode tables as
# zeroed, so that the kernel doesn't fill them after mounting.
features=none,has_journal,ext_attr,resize_inode,dir_index,filetype,extent,64bit,flex_bg,sparse_super,large_file
features=$features,huge_file,dir_nlink,extra_isize,metadata_csum
mke2fs -q -F -t ext4 -b 4096 -I 256 -m 1 -L root -O "$features" -J size=32 -E discard,lazy_journal_init=1 \
    -d /tmp/root /proc/self/fd/3
