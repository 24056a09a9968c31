# kernel.sh OUT BASE SUITE PACKAGE downloads the kernel that a Debian metapackage depends on.
# It writes OUT/kernel, OUT/initrd and OUT/modules.img. BASE supplies kmod and busybox.
cd "$1"
base=$2/root suite=$3
mkdir -p work/{lists/partial,cache,none,files,initrd/{dev,proc,sys,root}}
cd work

{
	echo "deb http://deb.debian.org/debian $suite main"
	echo "deb http://deb.debian.org/debian-security $suite-security main"
} >sources.list
apt=(-o Dir::State::Lists="$PWD/lists" -o Dir::Cache="$PWD/cache" -o Dir::State::Status=/dev/null
	-o Dir::Etc::SourceList="$PWD/sources.list" -o Dir::Etc::SourceParts="$PWD/none" -o APT::Architecture=amd64
	-o APT::Sandbox::User=root -o Acquire::Check-Valid-Until=false -o Acquire::Languages=none)
apt-get "${apt[@]}" -qq update || true # an old release may have lost its security archive
package=$(apt-cache "${apt[@]}" depends "$4" | awk '/Depends: linux-image/ && !n++ {print $2}')
apt-get "${apt[@]}" -qq download "${package:?$suite has no package $4}"
dpkg-deb --fsys-tarfile ./*.deb | tar -x -C files --exclude='*/kernel/sound' \
	--exclude='*/drivers/'{gpu,media,net/wireless,net/ethernet,infiniband,staging,iio,usb,comedi,hwmon,input,hid,isdn}
[ -d files/lib/modules ] || { mkdir -p files/lib; mv files/usr/lib/modules files/lib; }
version=$(ls files/lib/modules)

# An emulated CPU needs seconds to decompress the kernel, so do it here. The x86 boot header locates the payload.
image=files/boot/vmlinuz-$version
field() { od -An -tu"$2" -j"$(($1))" -N"$2" "$image"; }
dd if="$image" of=payload bs=1M iflag=skip_bytes,count_bytes status=none \
	skip=$((($(field 0x1f1 1) + 1) * 512 + $(field 0x248 4))) count=$(($(field 0x24c 4) - 4))
xz -dc <payload >../kernel 2>/dev/null || zstd -dc <payload >../kernel 2>/dev/null || cp "$image" ../kernel

mount --bind . "$base/mnt"
chroot "$base" depmod -b /mnt/files "$version"
cp "$base/bin/busybox" initrd
{
	echo '#!/busybox sh'
	chroot "$base" modprobe -d /mnt/files -S "$version" -a --show-depends \
		virtio_pci virtio_blk virtio_net virtio_rng crc32c_generic ext4 dm_mod |
		awk '$1 == "insmod" && !/intel/ && !seen[$2]++ {print $2}' | while read -r module; do
		name=$(basename "$module" .xz)
		xz -dcf "$base$module" >"initrd/$name"
		echo "/busybox insmod /$name"
	done
	cat <<'INIT'
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /root
/busybox mount -t ext4 -o ro /dev/vdb /root/usr/lib/modules
/busybox mount -t ext4 -o ro /dev/vdc /root/mnt
/busybox mount --move /dev /root/dev
/busybox mount -t proc proc /root/proc
/busybox chroot /root dmsetup create data --noudevsync --table "0 $(/busybox blockdev --getsz /root/dev/vdd) linear /dev/vdd 0"
/busybox mount -t ext4 /root/dev/dm-0 /root/var/lib/postgresql
exec /busybox switch_root /root /sbin/init
INIT
} >initrd/init
chmod +x initrd/init
chroot "$base" sh -c 'cd /mnt/initrd && find . | busybox cpio -o -H newc' >../initrd
umount "$base/mnt"
mke2fs -q -t ext4 -O ^has_journal -d files/lib/modules ../modules.img 1G
cd ..
rm -r work
