# image.sh DEBS writes vm.qcow2 into the current directory: a bootable disk with Debian's kernel, busybox and qemu-guest-agent.
# DEBS has a directory for each of these packages. The files next to this script are the guest's own.
set -e
here=$(dirname "$0")
for deb in "$1"/linux-image-cloud-amd64/linux-image-[0-9]*.deb "$1"/busybox-static/*.deb "$1"/qemu-guest-agent/*.deb; do
	dpkg-deb -x "$deb" files
done

mkdir -p initrd/{bin,dev,proc,root}
(cd files; cp -r --parents lib/modules/*/kernel/{net/core/failover.ko,drivers/{virtio,{acpi/button,input/evdev,block/virtio_blk,char/virtio_console,net/{virtio_net,net_failover}}.ko}} ../initrd)
cp files/bin/busybox initrd/bin
files/bin/busybox depmod -b initrd "$(ls initrd/lib/modules)"
install "$here/init" initrd/init
(cd initrd; find . | bin/busybox cpio -o -H newc) > initrd.img

mkdir -p root/{bin,dev,proc,sys,run,data,etc/acpi/PWRF,www/cgi-bin}
cp files/bin/busybox files/usr/sbin/qemu-ga root/bin
for applet in $(files/bin/busybox --list); do [ -e "root/bin/$applet" ] || ln -s busybox "root/bin/$applet"; done
LD_LIBRARY_PATH=files/usr/lib/x86_64-linux-gnu ldd root/bin/qemu-ga | grep -o '[^[:space:]]*/[^[:space:]]*' | while read -r library; do
	install -D "$library" "root/${library#files/}"
done
install "$here/guest" root/bin/guest
printf '#!/bin/sh\nexec guest request\n' | install /dev/stdin root/www/cgi-bin/guest
printf '#!/bin/sh\nexec guest fsfreeze-hook "$1"\n' | install /dev/stdin root/etc/fsfreeze-hook
printf '#!/bin/sh\nexec poweroff\n' | install /dev/stdin root/etc/acpi/PWRF/00000080
printf '::sysinit:/bin/guest boot\n::shutdown:/bin/guest shutdown\n' > root/etc/inittab

# The first partition has the boot loader, and the second is the root file system.
truncate -s 128M disk.raw
printf 'start=1MiB,size=31MiB,type=e,bootable\nstart=32MiB\n' | sfdisk -q disk.raw
dd if=/usr/lib/syslinux/mbr/mbr.bin of=disk.raw conv=notrunc status=none
cp files/boot/vmlinuz-* kernel
echo 'default kernel initrd=initrd.img console=ttyS0 quiet mitigations=off cryptomgr.notests tsc=reliable no_timer_check' > syslinux.cfg
mformat -i disk.raw@@1M -T $((31 * 2048)) -h 64 -s 32 -H 2048
mcopy -i disk.raw@@1M kernel initrd.img syslinux.cfg ::
syslinux --install --offset $((1 << 20)) disk.raw
mke2fs -q -t ext4 -E offset=$((32 << 20)),nodiscard -d root disk.raw 96M
qemu-img convert -O qcow2 disk.raw vm.qcow2
