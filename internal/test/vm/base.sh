# base.sh OUT PACKAGES installs Debian 12 with a comma-separated list of packages in OUT/root.
mmdebstrap --quiet --variant=apt --include="$2" --dpkgopt=force-unsafe-io \
	--aptopt='Acquire::Check-Valid-Until "false"' \
	--dpkgopt='path-exclude=/usr/share/'{doc,man,locale}'/*' bookworm "$1/root"
