# image.sh OUT BASE configures a copy of BASE. It writes OUT/root.img, OUT/data.img and the ssh key OUT/key.
cd "$1"
mkdir -p work
mount -t tmpfs tmpfs work
mkdir work/{upper,work,root}
R=$PWD/work/root
mount -t overlay overlay -o "lowerdir=$2/root,upperdir=$PWD/work/upper,workdir=$PWD/work/work" "$R"
file() { mkdir -p "$(dirname "$R$1")"; cat >"$R$1"; }

rm -f "$R/etc/hostname"
: >"$R/etc/resolv.conf"
: >"$R/etc/machine-id"
echo '127.0.0.1 localhost' >"$R/etc/hosts"
mkdir -p "$R"/{usr/lib/modules,var/log/journal,root/.ssh}

# Like Debian's ifupdown, this unit takes the network down at shutdown. The kernel command line sets ADDRESS.
file /etc/systemd/system/network.service <<'UNIT'
[Unit]
DefaultDependencies=no
Wants=network.target
Before=network.target network-online.target shutdown.target
Conflicts=shutdown.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=busybox ip address add ${ADDRESS} dev eth0
ExecStart=busybox ip link set eth0 up
ExecStop=busybox ip link set eth0 down
PassEnvironment=ADDRESS
[Install]
WantedBy=multi-user.target
UNIT

# Every machine has the same keys, so root on one machine can log in to the others.
ssh-keygen -q -t ed25519 -N '' -C test -f key
install -m 600 key "$R/root/.ssh/id_ed25519"
cp key.pub "$R/root/.ssh/authorized_keys"
echo "10.0.0.* $(cut -d' ' -f1,2 "$R/etc/ssh/ssh_host_ed25519_key.pub")" | tee known_hosts >"$R/root/.ssh/known_hosts"
printf 'UsePAM no\nKexAlgorithms curve25519-sha256\nMaxSessions 50\nHostKey /etc/ssh/ssh_host_ed25519_key\n' | file /etc/ssh/sshd_config.d/test.conf
printf '[Service]\nExecStartPre=\n' | file /etc/systemd/system/ssh.service.d/test.conf
sed -i 's/^root:[^:]*:/root:*:/' "$R/etc/shadow"

# Each unit and generator adds to the boot time of an emulated machine.
chroot "$R" systemctl -q enable network
chroot "$R" systemctl -q disable postgresql ufw
chroot "$R" systemctl -q mask systemd-logind getty-static getty@tty1 e2scrub_reap systemd-pstore systemd-binfmt systemd-update-utmp{,-runlevel} \
	systemd-{sysusers,firstboot,random-seed,machine-id-commit,modules-load,remount-fs} modprobe@{drm,efi_pstore,configfs,dm_mod,loop} \
	{apt-daily,apt-daily-upgrade,e2scrub_all,fstrim,dpkg-db-backup,systemd-tmpfiles-clean}.timer \
	sys-kernel-{debug,tracing,config}.mount dev-{hugepages,mqueue}.mount proc-sys-fs-binfmt_misc.automount
rm -f "$R"/lib/systemd/system-generators/*
touch "$R"/{etc,var}/.updated

# Replace Debian's database with a small one: no templates, 1 MB WAL segments, and pgbench's tables with 5,000 accounts.
mount --rbind /dev "$R/dev"
mount -t tmpfs tmpfs "$R/dev/shm"
chroot --userspec=postgres:postgres "$R" env -i LC_ALL=C PATH=/usr/lib/postgresql/15/bin:/usr/bin PGHOST=/tmp sh -ec '
	cd /var/lib/postgresql/15
	rm -r main
	initdb -N -A trust --wal-segsize=1 main >/dev/null
	pg_ctl -s -D main -o "-k /tmp -h \"\" -F" -l /dev/null start
	pgbench -q -i postgres
	psql -q -c "delete from pgbench_accounts where aid > 5000" -c "vacuum full pgbench_accounts" -c "vacuum freeze analyze" \
		-c "update pg_database set datistemplate = false" -c "drop database template0" -c "drop database template1"
	pg_ctl -s -D main stop
	pg_resetwal main >/dev/null
	rm main/postgresql.conf main/pg_hba.conf main/pg_ident.conf
	cd /etc/postgresql/15/main
	echo "host all all 10.0.0.0/16 trust" >>pg_hba.conf
	printf "ssl = off\njit = off\nshared_buffers = 16MB\nmax_connections = 30\nmin_wal_size = 2MB\nmax_wal_size = 8MB\n" >conf.d/small.conf'
umount -l "$R/dev"

# Label the files if the SELinux policy is installed. An emulated machine would need minutes and a reboot for this.
contexts=/etc/selinux/default/contexts/files/file_contexts
if [ -e "$R$contexts" ]; then
	mount -t proc proc "$R/proc"
	# setfiles does not cross devices, and on an overlay the files have another device than their directories.
	chroot "$R" sh -c "{ echo /; find / -path /proc -prune -o ! -type d -print; } | setfiles -m -F -e /proc -f - $contexts"
	umount "$R/proc"
fi

ext4=(mke2fs -q -t ext4 -b 4096 -E lazy_itable_init=0,lazy_journal_init=0)
"${ext4[@]}" -E root_owner="$(stat -c %u:%g "$R/var/lib/postgresql")",lazy_itable_init=0,lazy_journal_init=0 -d "$R/var/lib/postgresql" data.img 6G
rm -r "$R"/var/lib/postgresql/*
"${ext4[@]}" -d "$R" root.img 6G
umount "$R" work
rmdir work
