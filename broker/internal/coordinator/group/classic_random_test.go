package group

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const classicPartitions = 6

// A classicWorld simulates members that compute their own assignments, over a
// network that delays requests and loses responses. It checks that a generation has
// one assignment, and that only the newest generation commits.
type classicWorld struct {
	*rig
	rnd         *rand.Rand
	faulty      bool
	members     []*classicClient
	owners      map[[2]int32]string // by generation and partition
	newest      int32               // generation that any member has heard of
	sent, acked wire.Offset
}

// A classicClient makes one request at a time.
type classicClient struct {
	wire.GroupMember
	w      *classicWorld
	owned  []byte // partition numbers
	next   func() // nil while it waits for a response
	wakeAt time.Duration
}

func (w *classicWorld) newClient(instance string) *classicClient {
	c := &classicClient{Group: "g", Instance: instance, w: w}
	c.next = c.join
	return c
}

// failed picks the next request after an error or a lost response.
func (c *classicClient) failed(err error, retry func()) bool {
	switch code := wire.CodeOf(err); {
	case c.w.faulty && c.w.rnd.IntN(15) == 0:
		c.next = retry
	case err == nil:
		return false
	case code == wire.CodeUnknownMember || code == wire.CodeFencedInstance:
		c.Member, c.next = "", c.join
	case code == wire.CodeRebalanceInProgress || code == wire.CodeIllegalGeneration || code == wire.CodeMemberIDRequired:
		c.next = c.join
	case code.Retriable():
		c.next = retry
	default:
		c.w.t.Fatal(err)
	}
	return true
}

func (c *classicClient) join() {
	c.owned = nil
	req := kafkagroup.ClassicJoin{Group: "g", Member: c.Member, Instance: c.Instance, ProtocolType: "test", Protocols: []kafkagroup.Protocol{{Name: "deal"}},
		SessionTimeout: 2 * time.Second, RebalanceTimeout: 3 * time.Second, RequireMemberID: true}
	c.w.c.JoinClassic(req, func(j kafkagroup.ClassicJoined, err error) {
		if err == wire.CodeMemberIDRequired {
			c.Member = j.Member
		}
		if c.failed(err, c.join) {
			return
		}
		c.Member, c.Generation, c.w.newest = j.Member, j.Generation, max(c.w.newest, j.Generation)
		c.next = func() { c.sync(j.Members) }
	})
}

// sync deals differently in each attempt, as an assignor may.
func (c *classicClient) sync(members []kafkagroup.ClassicMember) {
	req := kafkagroup.ClassicSync{GroupMember: c.GroupMember, Assignments: map[string][]byte{}}
	for i, p := range c.w.rnd.Perm(classicPartitions) {
		if len(members) > 0 {
			id := members[i%len(members)].ID
			req.Assignments[id] = append(req.Assignments[id], byte(p))
		}
	}
	c.w.c.SyncClassic(req, func(s kafkagroup.ClassicSynced, err error) {
		if c.failed(err, func() { c.sync(members) }) {
			return
		}
		c.owned, c.next = s.Assignment, c.heartbeat
		for _, p := range c.owned {
			key, name := [2]int32{c.Generation, int32(p)}, cmp.Or(c.Instance, c.Member)
			equal(c.w.t, "the owner in one generation", cmp.Or(c.w.owners[key], name), name)
			c.w.owners[key] = name
		}
	})
}

func (c *classicClient) heartbeat() {
	c.w.c.HeartbeatClassic(c.GroupMember, func(err error) {
		if !c.failed(err, c.heartbeat) {
			c.next = c.commit
		}
	})
}

func (c *classicClient) commit() {
	c.w.sent++
	offset, stale := c.w.sent, c.Generation < c.w.newest
	c.w.c.Commit(c.GroupMember, at(0, offset), func(err error) {
		if !c.failed(err, c.heartbeat) {
			equal(c.w.t, "a stale commit's acceptance", stale, false)
			c.w.acked, c.next = offset, c.heartbeat
		}
	})
}

func (w *classicWorld) step() {
	if c := w.members[w.rnd.IntN(len(w.members))]; c.next != nil && c.wakeAt <= w.Now().Mono {
		send := c.next
		c.next = nil
		send()
	}
	w.Advance(20 * time.Millisecond)
}

func (w *classicWorld) disturb() {
	i := w.rnd.IntN(len(w.members))
	switch c := w.members[i]; w.rnd.IntN(7) {
	case 0:
		w.leave(c.GroupMember)
		fallthrough
	case 1:
		w.members[i] = w.newClient(c.Instance)
	case 2:
		c.wakeAt = w.Now().Mono + time.Duration(w.rnd.IntN(5000))*time.Millisecond
	case 3:
		w.Hold()
	case 4:
		w.Release()
	default:
		w.Compact()
		w.Elect()
		equal(w.t, "the loss of a commit", w.fetch(0).Offset < w.acked, false)
	}
}

func TestClassicRandomHistories(t *testing.T) {
	seeds := uint64(30)
	if testenv.Quick() {
		seeds = 5
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &classicWorld{rig: newRig(t, 1), rnd: rand.New(rand.NewPCG(seed, 0)), faulty: true, owners: map[[2]int32]string{}, acked: -1}
			for _, instance := range []string{"", "", "a", "b"} {
				w.members = append(w.members, w.newClient(instance))
			}
			for range 1500 {
				if w.step(); w.rnd.IntN(30) == 0 {
					w.disturb()
				}
			}
			w.faulty = false
			w.Release()
			for range 750 {
				w.step()
			}
			var owned []byte
			for _, c := range w.members {
				equal(t, "generation", c.Generation, w.newest)
				owned = append(owned, c.owned...)
			}
			slices.Sort(owned)
			equal(t, "owned partitions", fmt.Sprint(owned), "[0 1 2 3 4 5]")
		})
	}
}
