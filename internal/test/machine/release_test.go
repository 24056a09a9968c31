package machine

import (
	"debug/buildinfo"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// releaseRig is a signed release of the current commit.
type releaseRig struct {
	dir     string // has the clones, the keyring and the results
	dist    string
	version string
}

// sh runs a script in the rig's directory, with the rig's keyring.
func (r *releaseRig) sh(t *testing.T, script string, args ...string) string {
	t.Helper()
	out, err := r.try(script, args...)
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

func (r *releaseRig) try(script string, args ...string) (string, error) {
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Dir, cmd.Env = r.dir, append(os.Environ(), "GNUPGHOME="+filepath.Join(r.dir, "keys"), "MAKEFLAGS=")
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// fails checks that a script fails with a phrase in its output.
func (r *releaseRig) fails(t *testing.T, script, phrase string) {
	t.Helper()
	if out, err := r.try(script); err == nil || !strings.Contains(out, phrase) {
		t.Errorf("%s: got %v, want a failure with %q\n%s", script, err, phrase, out)
	}
}

// TestRelease tests the commit, not the working tree, because that is what make release builds.
func TestRelease(t *testing.T) {
	if os.Getenv("HANODE_MACHINES") == "" {
		t.Skip("make suite NAME=release")
	}
	source, err := filepath.Abs(sourceRoot)
	require(t, err)
	r := &releaseRig{dir: t.TempDir()}
	r.dist = filepath.Join(r.dir, "dist")
	t.Cleanup(func() { r.try("gpgconf --kill all") })
	r.sh(t, `git clone -q --no-tags "$1" first; mkdir -m 700 keys
for name in release other; do gpg -q --batch --passphrase '' --quick-generate-key "$name@example.org" rsa3072 sign never; done
gpg --export-secret-keys --armor release@example.org >secret.asc
make -C first release DIST="$PWD/dist" KEY="$PWD/secret.asc"`, source)
	r.version = strings.TrimSpace(r.sh(t, "cat first/VERSION"))

	t.Run("checksums and SBOM", r.checkFiles)
	t.Run("a second build is identical", r.checkReproducible)
	t.Run("refusals", r.checkRefusals)
	t.Run("dnf", r.checkDNF)
	t.Run("apt and the quick start", r.checkQuickStart)
	t.Run("upgrade from b047245f", r.checkUpgrade)
	t.Run("the next version", r.checkNextVersion)
}

func (r *releaseRig) checkFiles(t *testing.T) {
	dir := filepath.Join(r.dist, r.version)
	out := r.sh(t, `gpg --dearmor <dist/hanode.asc >public.gpg; gpgv --keyring ./public.gpg "$1/SHA256SUMS.asc" "$1/SHA256SUMS"; cd "$1"; sha256sum -c SHA256SUMS`, dir)
	// For two programs and two architectures: the program, its SBOM, a deb and an rpm. The last file is BUILDINFO.
	if got := strings.Count(out, ": OK\n"); got != 2*2*4+1 {
		t.Errorf("%d files have a checksum:\n%s", got, out)
	}
	r.fails(t, `grep -r 'PRIVATE KEY BLOCK' dist || { echo none; exit 1; }`, "none")
	for _, name := range []string{"hanode", "hanode-witness"} {
		for _, arch := range []string{"amd64", "arm64"} {
			base := filepath.Join(dir, name+"_"+r.version)
			program := base + "_linux_" + arch
			r.sh(t, `dpkg-deb --fsys-tarfile "$1" | tar -xO "./usr/bin/$2" | cmp - "$3"`, base+"_"+arch+".deb", name, program)
			checkSBOM(t, program, r.version, arch)
		}
	}
}

func checkSBOM(t *testing.T, program, version, arch string) {
	t.Helper()
	type component struct{ Name, Version string }
	var sbom struct {
		Metadata   struct{ Component component }
		Components []component
	}
	text, err := os.ReadFile(program + ".cdx.json")
	require(t, err)
	if got := strings.Count(string(text), "goarch="); got == 0 || got != strings.Count(string(text), "goarch="+arch) {
		t.Errorf("the SBOM of %s does not describe %s", program, arch)
	}
	require(t, json.Unmarshal(text, &sbom))
	info, err := buildinfo.ReadFile(program)
	require(t, err)
	listed := map[component]bool{}
	for _, c := range sbom.Components {
		listed[c] = true
	}
	if sbom.Metadata.Component.Version != "v"+version || !listed[component{"std", info.GoVersion}] || len(info.Deps) == 0 {
		t.Errorf("the SBOM of %s describes %v, and has %v", program, sbom.Metadata.Component, sbom.Components)
	}
	for _, module := range info.Deps {
		if !listed[component{module.Path, module.Version}] {
			t.Errorf("the SBOM of %s omits %s %s", program, module.Path, module.Version)
		}
	}
}

// The second build has another path, host name, time, time zone, umask and environment, an empty compiler cache, a tag and a stray file.
func (r *releaseRig) checkReproducible(t *testing.T) {
	r.sh(t, `umask 077; git clone -q first second; cd second; git tag "v$1"; echo stray >docs/$1.md
TZ=Asia/Tokyo GOAMD64=v3 CFLAGS=-O0 GOCACHE="$PWD/../cache" unshare --uts sh -ec 'hostname elsewhere; make release'
diff "../dist/$1/SHA256SUMS" "dist/$1/SHA256SUMS"`, r.version)
}

func (r *releaseRig) checkRefusals(t *testing.T) {
	const release = `make -C third release DIST="$PWD/dist" `
	r.sh(t, "git clone -q first third; cp -a dist before")
	r.fails(t, release+"KEY=missing@example.org", "neither a file nor")
	r.fails(t, release+`KEY="$PWD/dist/hanode.asc"`, "contains no secret OpenPGP key")
	r.fails(t, release+"KEY=example.org", "several secret keys")
	r.fails(t, release+"KEY=other@example.org", "signed with another key")
	r.fails(t, `key=$(gpg --with-colons -K release@example.org | awk -F: '$1 == "fpr" { print $10; exit }')
gpg -q --batch --passphrase '' --quick-add-key $key rsa3072 sign never; `+release+"KEY=$key", "signed with another key or subkey")
	r.fails(t, "echo >>third/README.md; "+release, "not committed")
	r.fails(t, `git -C third tag "v$(cat third/VERSION)"; git -C third -c user.name=test -c user.email=test@example.org commit -qam next; `+release, "raise the version")
	r.fails(t, `git -C third tag -d "v$(cat third/VERSION)"; `+release, "another build of this version")
	r.sh(t, "diff -r before dist")
}

func (r *releaseRig) checkNextVersion(t *testing.T) {
	const pooled = "apt/pool/main/hanode_*_amd64.deb"
	r.sh(t, `git clone -q first next; echo 99.0.0 >next/VERSION; git -C next -c user.name=test -c user.email=test@example.org commit -qam next
cp -a dist both; for f in both/`+pooled+`; do echo damage >>$f; done
make -C next release DIST="$PWD/both" KEY="$PWD/secret.asc"
for f in dist/`+pooled+`; do cmp $f both/${f#dist/}; done`)
	if got := r.sh(t, "grep -c ^Version: both/apt/dists/stable/main/binary-arm64/Packages; ls both/dnf/packages | wc -l"); got != "4\n8\n" {
		t.Errorf("want 4 arm64 debs and 8 rpms of two versions, got\n%s", got)
	}
	r.fails(t, `echo damage >>"both/$(cat first/VERSION)/BUILDINFO"; next/contrib/packages/repositories both 99.0.0 release@example.org`, "is damaged")
}

// checkDNF installs into an empty root with the manual's settings. That root has no shell for the scripts, and no distribution behind it.
func (r *releaseRig) checkDNF(t *testing.T) {
	settings := strings.ReplaceAll(installBlock(t, "ini"), "URL", "file://"+r.dist)
	r.sh(t, `mkdir -p repos; printf %s "$1" >repos/hanode.repo
printf 'Name: shadow-utils\nVersion: 1\nRelease: 1\nSummary: dependency\nLicense: none\nBuildArch: noarch\n%%description\n%%files\n' >shadow.spec
rpmbuild --quiet -bb --define "_topdir $PWD/rpm" shadow.spec`, settings)
	const install = `root=$(mktemp -d -p "$PWD"); dnf -y --installroot "$root" --releasever 1 --setopt "reposdir=$PWD/repos" --setopt tsflags=noscripts \
install rpm/RPMS/noarch/*.rpm hanode hanode-witness; "$root/usr/bin/hanode" --version; "$root/usr/bin/hanode-witness" --version`
	if out := r.sh(t, install); !strings.Contains(out, "\nhanode "+r.version+" (") || !strings.Contains(out, "\nhanode-witness "+r.version+" (") {
		t.Errorf("dnf has not installed version %s:\n%s", r.version, out)
	}
	r.fails(t, `cp -a dist changed; echo >>changed/dnf/repodata/repomd.xml; sed -i 's,/dist/,/changed/,' repos/hanode.repo; `+install, "GPG signature")
}

// installBlock returns the first fenced block of a language in the manual's section on repositories.
func installBlock(t *testing.T, language string) string {
	t.Helper()
	return fenced(t, section(t, "docs/getting-started/install.md", "Installing from a repository"), language)
}

func fenced(t *testing.T, text, language string) string {
	t.Helper()
	_, rest, found := strings.Cut(text, "```"+language+"\n")
	if !found {
		t.Fatalf("no %s block in\n%s", language, text)
	}
	block, _, _ := strings.Cut(rest, "```")
	return block
}
