#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
#
# What make-disk and make-server do with a kernel of Debian. The system is in the folder $root, and
# $work is for temporary files.

unpack_package() { # FILE: without its documents, and without drivers for hardware that qemu lacks
    dpkg-deb --fsys-tarfile "$1" | tar -x -C "${root:?}" --keep-directory-symlink \
        --exclude='./usr/share/'{doc,man,locale} --exclude='*/kernel/sound' \
        --exclude='*/kernel/drivers/'{gpu,media,staging,infiniband,scsi,usb,net/ethernet,net/wireless}
}

unpack_kernel() { # METAPACKAGE: prints the version
    local package
    package=$(apt-cache depends "$1" | awk '/Depends: linux-image/ { print $2 }')
    (cd "${work:?}" && apt-get -qq -o APT::Sandbox::User=root -o Acquire::Retries=3 download "$package") &&
        unpack_package "$work/$package"_*.deb && chroot "$root" depmod "${package#linux-image-}" &&
        echo "${package#linux-image-}"
}

# It loads the drivers of the disk and the network, mounts the disk on /new, runs the commands, and starts systemd.
make_initrd() { # VERSION COMMANDS: prints the archive
    local module folder=$work/initrd-$1
    mkdir -p "$folder"/{dev,new}
    cp "$root/usr/bin/busybox" "$folder"
    {
        echo '#!/busybox sh'
        chroot "$root" modprobe -S "$1" -aD virtio_pci virtio_blk virtio_net crc32c_generic ext4 |
            awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
            cp "$root$module" "$folder"
            echo "/busybox insmod /${module##*/}"
        done
        echo '/busybox mount -t devtmpfs dev /dev'
        echo '/busybox mount -t ext4 /dev/vda /new'
        echo "$2"
        echo 'exec /busybox switch_root /new /lib/systemd/systemd'
    } >"$folder/init"
    chmod +x "$folder/init"
    (cd "$folder" && find . | ./busybox cpio -o -H newc 2>/dev/null)
}
