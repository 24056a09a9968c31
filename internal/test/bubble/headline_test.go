package bubble_test

import (
	"os"
	"testing"
	"time"

	"github.com/hanode/hanode/internal/api"
	"github.com/hanode/hanode/internal/test/bubble"
)

func TestTheHeadlineDoesNotBlameAServiceForAPowerLoss(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		s := startTwoSites(w, "c", "db")
		a, c := s.on["a"], s.on["c"]
		c.Stop()
		time.Sleep(3 * time.Second)
		mentions(w, a.Status().Headline, "Title:The remote replica of db is unreachable.")
		w.Kill(a)
		a.Start()
		time.Sleep(15 * time.Second)
		mentions(w, a.Status().Headline, "Title:Site lyon is unreachable. No reachable node is running db.")
		c.Start()
		w.Until("db is served", func() bool { return a.Status().Headline.Clients == api.ClientsServed })
		mentions(w, a.Status(), "!failed on a", "!The alarm down")
	})
}

func TestTheStatusOfAStandbyThatLosesItsDiskAndIsRemoved(t *testing.T) {
	bubble.Run(t, func(w *bubble.World) {
		a, b, _ := startDB(w, withVolume, "")
		time.Sleep(10 * time.Second)
		w.Must(os.RemoveAll(b.Path("$DIR/.hanode-db")))
		w.Must(a.WriteFile("$DIR/db/file", "1"))
		time.Sleep(10 * time.Second)
		mentions(w, a.Status().Headline, "Title:The replica of db on b has failed.")
		bubble.Do(a, api.OpMemberRemove, api.MemberRequest{Name: "b"})
		time.Sleep(5 * time.Second)
		mentions(w, a.Service("db"), "!Standby:b", "not a member of the cluster")
	})
}
