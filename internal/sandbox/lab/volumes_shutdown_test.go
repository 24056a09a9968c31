package lab

import "testing"

func TestAShutdownOfAllMembersFlushesAVolume(t *testing.T) { shutsDownTogether(t, "") }

func TestAShutdownOfAllMembersFlushesAnImage(t *testing.T) {
	needImages(t)
	shutsDownTogether(t, imageKeys)
}

// shutsDownTogether leaves a write and a shared mapping unsynced. The mapping belongs to a process that hanode does not stop.
func shutsDownTogether(t *testing.T, keys string) {
	s := openStore(t, &ledger{mode: "sync-on-fsync", fsync: true, keys: keys})
	s.must(s.clerk.stop(s.ctx))
	const mapper = `import mmap, os, time
m = mmap.mmap(os.open("mapped", os.O_RDWR), 3)
m[:] = b"new"
os.mkdir("stored")
time.sleep(60)`
	s.sh(s.active, `cd %s && echo new > written && echo old > mapped && setsid -f python3 -c '%s' > /dev/null 2>&1 &&
		timeout 20 sh -c 'until [ -d stored ]; do sleep 0.1; done'`, ledgerPath, mapper)
	members := []string{witnessHost, otherNode(s.active), s.active}
	for _, host := range members {
		s.sh(host, "kill -TERM %d", s.daemons[host])
	}
	for _, host := range members {
		_, err := s.host(host).Wait(s.ctx, s.daemons[host])
		s.must(err)
	}
	for _, host := range members {
		s.must(s.startDaemon(s.ctx, host))
	}
	s.until("the service is protected", siteWait, func() bool { return s.await(s.ctx, ledgerName, "protected", siteWait) == nil })
	s.sh(s.whoIsActive(), "cd %s && grep new written && grep new mapped", ledgerPath)
}
