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

# From here on, apt knows only that suite of this machine's mirror, whose lists may be past their week.
switch_apt_to() { # SUITE
    local mirror folder=${work:?}/apt
    # shellcheck disable=SC2016 # this is a field of apt
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
    mkdir -p "$folder/lists/partial"
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $1 main" >"$folder/sources"
    printf '%s "%s";\n' Dir::Etc::SourceList "$folder/sources" Dir::Etc::SourceParts /dev/null \
        Dir::State::Lists "$folder/lists" Dir::State::status /dev/null Dir::Cache "$folder" \
        Acquire::Languages none Acquire::Min-ValidTime 31536000 >"$folder/apt.conf"
    export APT_CONFIG=$folder/apt.conf
    apt-get -qq -o APT::Sandbox::User=root -o Acquire::Retries=3 -o APT::Update::Error-Mode=any update
}

# Newer kernels come in several packages.
unpack_kernel() { # METAPACKAGE: prints the version
    local package version part
    package=$(apt-cache depends "$1" | awk '/Depends: linux-image/ { print $2 }')
    version=${package#linux-image-}
    for part in "$package" $(apt-cache depends "$package" | awk '/Depends: linux-[a-z]+-[0-9]/ { print $2 }'); do
        (cd "${work:?}" && apt-get -qq -o APT::Sandbox::User=root -o Acquire::Retries=3 download "$part") &&
            unpack_package "$work/$part"_*.deb || return
    done
    chroot "$root" depmod "$version" && echo "$version"
}

# It loads the drivers of the disk and the network, mounts the disk on /new, runs the commands, and starts systemd.
make_initrd() { # VERSION COMMANDS: prints the archive
    local module folder=$work/initrd-$1
    mkdir -p "$folder"/{dev,new}
    cp "$root/usr/bin/busybox" "$folder"
    {
        echo '#!/busybox sh'
        {
            chroot "$root" modprobe -S "$1" -qD crc32c_generic || true # newer kernels do without it
            chroot "$root" modprobe -S "$1" -aD virtio_pci virtio_blk virtio_net ext4
        } | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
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
