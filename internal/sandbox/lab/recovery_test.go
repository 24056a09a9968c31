package lab

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/sandbox/lab/world"
)

const (
	s3Host     = "s3"
	bucketURL  = "http://10.0.0.20:8333/backups"
	adminKey   = "admin:secret-of-the-admin"
	nodeKey    = "shop:secret-of-that-key"
	loadRestic = "set -a; . /etc/restic.env; set +a"
)

func recoveryOffice(t *testing.T) *office {
	t.Helper()
	if os.Getenv("HANODE_RECOVERY") == "" {
		t.Skip("run with make test-recovery")
	}
	return emptyOffice(t)
}

func (o *office) installsProgram(host, name string) {
	o.Helper()
	path, err := exec.LookPath(name)
	must(o.T, err)
	must(o.T, copyFile(path, o.at(host, "/usr/local/bin/"+name)))
}

func (o *office) formsCluster() {
	o.types(nodeA, "./bin/hanode init --name a --advertise 10.0.0.11 --cluster shop --start")
	o.opens("Joining without ssh").rest()
}

// fenced returns the page's code block in a language.
func (r *reader) fenced(language string) string {
	_, text, _ := strings.Cut(r.page.text, "```"+language+"\n")
	text, _, _ = strings.Cut(text, "```")
	return text
}

// keepsEnvironment repeats the page's export in the later restic commands, because each command gets a new shell.
func (r *reader) keepsEnvironment() *reader {
	var loadedOn []string
	for i, s := range r.left {
		if s.line == loadRestic {
			loadedOn = s.on
		} else if strings.HasPrefix(s.line, "restic ") && slices.Contains(loadedOn, s.on[0]) {
			r.left[i].line = loadRestic + "; " + s.line
		}
	}
	return r
}

// s3Request is a command that prints the response and its status. Older versions of curl do not add the payload header.
func s3Request(key, method, path, body string) string {
	return fmt.Sprintf(`curl -s -m 10 -w ' status=%%{http_code}' --aws-sigv4 aws:amz:us-east-1:s3 -u %s -X %s '%s%s' --data-binary '%s' `+
		`-H 'Content-Type: application/xml' -H "x-amz-content-sha256: $(printf %%s '%[5]s' | sha256sum | cut -c-64)"`, key, method, bucketURL, path, body)
}

func versioning(key, status string) string {
	return s3Request(key, "PUT", "?versioning=", "<VersioningConfiguration><Status>"+status+"</Status></VersioningConfiguration>")
}

// startsS3 runs SeaweedFS on a machine of its own, with a versioned bucket and a key that has the given policy.
func (o *office) startsS3(policy string) {
	o.joinsNetwork(s3Host, 20)
	o.installsProgram(s3Host, "weed")
	must(o.T, os.WriteFile(o.at(s3Host, "/root/policy.json"), []byte(policy), 0o600))
	h := o.world.Host(s3Host)
	_, err := h.Spawn(o.ctx, world.Cmd{Dir: "/root", Argv: []string{"/bin/sh", "-c", "exec /usr/local/bin/weed server -dir /srv -ip 127.0.0.1 -master.telemetry=false " +
		"-master.volumeSizeLimitMB 64 -volume.max 30 -s3 -s3.ip.bind 10.0.0.20 -s3.port.iceberg 0 > " + h.Log("weed") + " 2>&1"}})
	must(o.T, err)
	o.Cleanup(func() {
		if o.Failed() {
			o.Log(h.Tail("weed", 2000))
		}
	})
	user := func(key, rights string) string {
		name, secret, _ := strings.Cut(key, ":")
		return fmt.Sprintf("s3.configure -user %s -access_key %[1]s -secret_key %s %s -apply\n", name, secret, rights)
	}
	o.sees(s3Host, "sleep 1; curl -s "+bucketURL, "<Error>", siteWait)
	o.types(s3Host, "echo 's3.bucket.create -name backups\ns3.policy -put -name nodes -file policy.json\n"+user(nodeKey, "-policies nodes")+
		user(adminKey, "-actions Admin")+"' | weed shell -master 127.0.0.1:9333")
	o.sees(s3Host, versioning(adminKey, "Enabled"), "status=200", siteWait)
}

// cannotDestroyBackups tries each way of deleting with the nodes' key.
func (o *office) cannotDestroyBackups() {
	list := func() string { return o.types(s3Host, s3Request(adminKey, "GET", "?versions=", "")) }
	versionRE := regexp.MustCompile(`<Version><Key>(shop/(?:config|data/|index/|keys/|snapshots/)[^<]*)</Key><VersionId>([^<]+)<`)
	objects := versionRE.FindAllStringSubmatch(list(), -1)
	if len(objects) < 5 {
		o.Fatalf("the bucket has no complete repository:\n%s", list())
	}
	denied := func(command string) { o.Helper(); o.tells(nodeA, command, 0, "AccessDenied") }
	for _, m := range objects {
		denied(s3Request(nodeKey, "DELETE", "/"+m[1], ""))
		denied(s3Request(nodeKey, "DELETE", "/"+m[1]+"?versionId="+m[2], ""))
		denied(s3Request(nodeKey, "POST", "?delete=", "<Delete><Object><Key>"+m[1]+"</Key></Object></Delete>"))
	}
	denied(s3Request(nodeKey, "DELETE", "", ""))
	denied(versioning(nodeKey, "Suspended"))
	if out, _ := o.sh(nodeA, loadRestic+"; restic forget latest"); !strings.Contains(out, "Access Denied") {
		o.Errorf("restic forget was not denied:\n%s", out)
	}

	// An overwritten object comes back when the administrator deletes the new version.
	overwritten := o.types(nodeA, s3Request(nodeKey, "PUT", "/shop/config", "garbage")+" -i")
	id := regexp.MustCompile(`(?i)x-amz-version-id: (\S+)`).FindStringSubmatch(overwritten)
	if id == nil {
		o.Fatalf("the overwrite did not create a version:\n%s", overwritten)
	}
	o.tells(s3Host, s3Request(adminKey, "DELETE", "/shop/config?versionId="+id[1], ""), 0, "status=204")
	if after := versionRE.FindAllStringSubmatch(list(), -1); !slices.EqualFunc(objects, after, slices.Equal) {
		o.Errorf("the objects have changed from %v to %v", objects, after)
	}
	if locks := o.types(nodeA, loadRestic+"; restic list locks --no-lock -q"); locks != "" {
		o.Errorf("restic could not delete its locks: %s", locks)
	}
}

func (o *office) awaitsScheduledBackup() {
	o.Helper()
	o.sees(nodeA, "sleep 1; hanode volume backups db", "succeeded", siteWait)
	out, _ := o.sh(nodeA, "hanode status --json")
	var st api.Status
	must(o.T, json.Unmarshal([]byte(out), &st))
	if jobs := st.Service("db").Jobs; len(jobs) != 1 || jobs[0].Next.IsZero() {
		o.Fatalf("the next backup is not scheduled: %+v", jobs)
	}
}

// replacesMachines gives all members empty disks, with only the programs in root's home directory.
func (o *office) replacesMachines() {
	o.switchesOff(parisHosts...)
	for _, host := range parisHosts {
		dir := o.world.Host(host).Dir()
		must(o.T, os.Mkdir(dir+"/lost", 0o700))
		for _, disk := range []string{"/own", "/etc", "/usr", "/scratch"} {
			must(o.T, os.Rename(dir+disk, dir+"/lost"+disk))
		}
		o.on(host)
		must(o.T, os.Rename(dir+"/lost/own/root/bin", o.at(host, "/root/bin")))
		o.types(host, `test -z "$(ls -A /srv)" -a ! -e /etc/db -a ! -e /etc/restic.env -a ! -e /var/lib/hanode -a ! -e /run/db.hanode-backup`)
	}
}

const (
	fillVolumes = `set -e; cd /srv/db; mkdir -p base/empty; head -c 40M /dev/urandom > base/table; ln base/table link; ln -s base/table symlink
		truncate -s 8M sparse; echo invoice > ../db-logs/wal; chown -hR 70:71 .; chmod 750 .; chmod 600 link; sync link ../db-logs/wal`
	listVolumes = `cd /srv; { find db db-logs -printf '%p %y %m %U:%G %l\n'; find db db-logs -type f -printf '%p %n %T@\n' -exec sha256sum {} +; } | sort`
)

func TestRecoveryFromS3(t *testing.T) {
	o := recoveryOffice(t)
	bucket := o.opens("Preparing the bucket")
	o.startsS3(bucket.fenced("json"))
	prepare := func() {
		for _, host := range []string{nodeA, nodeB} {
			o.installsProgram(host, "restic")
			must(t, os.WriteFile(o.at(host, "/root/restic.env"), []byte(bucket.fenced("ini")), 0o600))
		}
	}
	prepare()
	o.formsCluster()
	schedule := o.opens("Scheduling a complete backup").keepsEnvironment()
	for _, host := range []string{nodeA, nodeB} {
		o.types(host, "mkdir /etc/db && echo 'exec sleep infinity' > /etc/db/start && echo '"+schedule.fenced("sh")+"' > /etc/db/backup")
	}
	schedule.rest()
	o.awaitsScheduledBackup()
	o.types(o.dbActive(), fillVolumes)
	files := o.types(o.dbActive(), listVolumes)
	o.awaitsArchives()
	o.types(nodeA, "hanode volume backup db offsite")
	o.cannotDestroyBackups()

	// The machines are lost while one of them has an exclusive lock.
	o.types(nodeB, loadRestic+"; setsid -f restic check --read-data --limit-download 100 > /dev/null 2>&1")
	o.sees(nodeA, loadRestic+"; restic list locks --no-lock -q | wc -l", "1", siteWait)
	o.replacesMachines()
	prepare()

	page := o.opens("Rebuilding the cluster").keepsEnvironment()
	page.upTo("./bin/hanode restore")
	if out := page.next(1); !strings.Contains(wordsOf(out), "hanode volume adopt db/data") {
		t.Errorf("the restore does not say how to provide the volumes:\n%s", out)
	}
	page.upTo("hanode volume adopt db/logs")
	o.sees(nodeB, "hanode alarm list --json", "no files of volume logs", siteWait)
	page.rest()
	o.awaitsScheduledBackup()
	t.Log(o.sees(nodeA, "hanode status db", "PROTECTED", siteWait))

	o.switchesOff(nodeA)
	o.sees(nodeB, "touch /srv/db && echo writable", "writable", siteWait)
	if got := o.types(nodeB, listVolumes); got != files {
		t.Errorf("after a failover, the volumes contain\n%s\nwant\n%s", got, files)
	}
	o.tells(nodeB, loadRestic+"; restic check --read-data && restic snapshots --tag complete", 0, "3 snapshots")
	if got := o.types(nodeB, loadRestic+"; restic restore latest --target /root/again > /dev/null; "+strings.Replace(listVolumes, "/srv", "again/srv", 1)); got != files {
		t.Errorf("the first backup of the new cluster contains\n%s\nwant\n%s", got, files)
	}
}

func TestRecoveryOfFilesUnderANewNameOrPath(t *testing.T) {
	o := recoveryOffice(t)
	o.formsCluster()
	const volumes = "  volume \"data\" { path = \"/srv/db\" }\n  volume \"logs\" { path = \"/srv/db-logs\" }\n  rewind {}\n"
	must(t, os.WriteFile(o.at(nodeA, "/root/db.hcl"), []byte(strings.Replace(dbService, "  process", volumes+"  process", 1)), 0o600))
	o.types(nodeA, "hanode apply db.hcl --yes && hanode wait db --for protected")
	o.types(nodeA, "echo orders > /srv/db/table; echo invoice > /srv/db-logs/wal")
	o.tells(nodeA, `sed 's/"logs"/"wal"/' db.hcl > x.hcl; hanode apply x.hcl --yes`, api.ExitRefused, "Renaming or moving a volume")

	page := o.opens("Renaming or moving a volume")
	o.edits(nodeA, `case $1 in plain.hcl) sed -i '/volume "/d; /rewind/d' $1 ;; *) sed -i 's/"logs"/"wal"/; s/db-logs/db-wal/' $1 ;; esac`)
	page.rest()
	o.tells(nodeB, "cat /srv/db/table /srv/db-wal/wal", 0, "orders invoice")
	o.sees(nodeA, "sleep 1; hanode rewind restore db/wal wal now --to /root/rewound && cat /root/rewound/wal", "invoice", siteWait)

	o.tells(nodeA, `sed s/db-wal/elsewhere/ ha.hcl > x.hcl; hanode apply x.hcl --yes`, api.ExitRefused, `set backing = "/srv/.hanode-db-wal"`)
	o.types(nodeA, `sed -i 's|path = "/srv/elsewhere"|\n&\nbacking = "/srv/.hanode-db-wal"\n|' x.hcl; hanode apply x.hcl --yes`)
	o.sees(nodeA, "echo paid >> /srv/elsewhere/wal && echo written", "written", siteWait)
	o.sees(nodeB, "cat /srv/elsewhere/wal", "invoice\npaid", siteWait)
}
