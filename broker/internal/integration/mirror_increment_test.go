package integration

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// cutText takes a cut in which every topic is available, and returns what does not depend on how it was sent.
func (s *site) cutText(f *cut.Follower, broker int, topics cut.Set, loseResponse bool) (text string) {
	ask := func(body, result any) ([][]byte, error) {
		var resp wire.MirrorCutResponse
		if err := s.call(broker, cut.NewRequest(cut.Actions, body), &resp); err != nil || loseResponse {
			loseResponse = false
			return nil, cmp.Or[error](err, wire.CodeTimeout)
		}
		return cut.Decode(resp.Body, resp.Data, result)
	}
	s.Await("a cut is taken", func() bool {
		resp, err := f.Take(ask, topics, cut.Request{Groups: []string{"*"}})
		if err != nil && strings.Contains(err.Error(), "one of its parts") { // the follower would start afresh
			s.must(err)
		}
		return err == nil && len(resp.Unavailable) == 0
	})
	for t := range cow.Values(f.Topics) {
		text += fmt.Sprintln(t.Name, t.Volatile, t.Routed, t.Lineage, t.Ends)
		for _, p := range t.Groups {
			text += fmt.Sprintln(" ", p.Group, p.Offsets)
		}
		for _, p := range t.Pending {
			text += fmt.Sprintln(" ", p.Spans)
		}
		text += fmt.Sprintln(" ", len(t.Untaken), len(t.Cancelled))
	}
	return text + fmt.Sprint(slices.Collect(f.Others.All()))
}

func TestIncrementsAddUpToTheWholeCut(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 3, func(a, _ *site) {
		a.commit(0)
		rnd, driver := rand.New(rand.NewPCG(1, 2)), 1
		var asked cut.Set
		var f cut.Follower
		for step := range 120 {
			name, group := []string{"orders", "bills", "logs"}[rnd.IntN(3)], fmt.Sprint("g", rnd.IntN(3))
			topic := a.Broker(1).Image().Topic(name)
			// A refused change is as good a case as any.
			switch change := rnd.IntN(15); {
			case topic == nil:
				asked = asked.With(a.create(name, 2))
			case !asked.Has(topic.ID):
				asked = asked.With(topic.ID)
			case change == 0:
				asked = asked.Without(topic.ID)
			case change == 1 && name != "orders":
				a.drop(name)
			case change == 2:
				a.AddPartitions(a.ctx, name, int32(len(topic.States)+1), true)
			case change == 3:
				a.Trim(a.ctx, name, 0, wire.Offset(rnd.IntN(4)))
			case change == 4:
				a.DeleteGroupOffsets(a.ctx, group, name)
			case change == 5:
				a.DeleteGroup(a.ctx, group)
			case change == 6:
				value(a.schedule("later", time.Hour))(a)
			case change == 7:
				driver = 1 + rnd.IntN(3)
			case change < 12:
				a.must(a.SetGroupOffsets(a.ctx, group, client.GroupOffset{Topic: name, Offset: wire.Offset(step)}))
			default:
				a.must(a.write(name, "x y"))
			}
			if n := 1 + rnd.IntN(45); n <= 3 {
				a.Stop(n)
				a.Restart(n)
				time.Sleep(3 * time.Second)
			}
			time.Sleep(100 * time.Millisecond)
			got := a.cutText(&f, driver, asked, rnd.IntN(10) == 0)
			a.want(fmt.Sprint("the cut of step ", step), got, a.cutText(new(cut.Follower), driver, asked, false))
		}
	})
}
