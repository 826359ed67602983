package worker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

const (
	retryPause = 100 * time.Millisecond
	// overdueAfter is how much longer than its wait a request takes before the broker is suspected.
	overdueAfter = time.Second
)

// A session is the member's share session on one broker. It ends with its connection.
type session struct {
	node       wire.NodeID
	number     uint64
	conn       Conn // nil until the first response
	fetch, ack slot
	interrupt  slot  // for the request that ends an idle poll
	err        error // of the last request
	closing    bool
	ended      bool
	keepAlive  time.Duration

	partitions map[wire.PartitionID]bool // that the broker may have; true if that is certain
	dry        bool                      // the last fetch found no record
	poll       time.Duration             // the wait of the next fetch, if it is dry
	rerouted   bool                      // its partitions have changed since the last fetch
	reserved   int                       // of the worker's capacity, for the fetch in flight
	turn       uint64                    // Worker.lastFetch at its last fetch
	reclaimAt  time.Time

	held    int           // jobs
	due     []*job        // see dueJobs
	orphans map[*job]bool // to reclaim
}

// dueJobs returns the jobs to acknowledge or renew. The others leave the list only now, which keeps each step cheap.
func (s *session) dueJobs() []*job {
	s.due = slices.DeleteFunc(s.due, func(j *job) bool {
		j.listed = j.due
		return !j.due
	})
	return s.due
}

// A slot admits one request at a time.
type slot struct {
	busy            bool
	sent, notBefore time.Time
	wait            time.Duration // that the request allows the broker, beyond longPoll
}

func (s *slot) ready(now time.Time) bool { return !s.busy && !now.Before(s.notBefore) }
func (s *slot) overdue(now time.Time) bool {
	return s.busy && now.Sub(s.sent) > longPoll+s.wait+overdueAfter
}

// idle reports whether s waits in a poll that is longer than longPoll.
func (s *session) idle() bool { return s.fetch.busy && s.fetch.wait > 0 }

// sessionOn returns the session on a broker, which it adds if necessary. It is nil for NoNode.
func (w *Worker) sessionOn(node wire.NodeID) *session {
	if node == wire.NoNode {
		return nil
	}
	i, found := slices.BinarySearchFunc(w.sessions, node, func(s *session, node wire.NodeID) int { return cmp.Compare(s.node, node) })
	if !found {
		w.lastSession++
		s := &session{node: node, number: w.lastSession, poll: longPoll, partitions: map[wire.PartitionID]bool{}, orphans: map[*job]bool{}}
		w.sessions = slices.Insert(w.sessions, i, s)
	}
	return w.sessions[i]
}

func (w *Worker) needs(s *session) bool {
	return s.held+len(s.orphans) > 0 || !w.stopping() && len(w.assigned[s.node]) > 0
}

// endSession replaces s, if the worker still needs its broker.
func (w *Worker) endSession(s *session) {
	s.ended = true
	w.sessions = slices.DeleteFunc(slices.Clone(w.sessions), func(s *session) bool { return s.ended }) // Step may be ranging over them
	if !w.needs(s) {
		return
	}
	next := w.sessionOn(s.node)
	next.err, next.dry, next.fetch.notBefore = s.err, true, w.now.Add(retryPause)
	for _, j := range w.jobs {
		if j.session == s {
			j.orphan(next)
		}
	}
}

// send calls done after a success, unless the session has ended by then.
func (w *Worker) send(s *session, in *slot, req, resp wire.Message, done func()) {
	in.busy, in.sent = true, w.now
	w.driver.Send(s.node, s.conn, req, resp, longPoll+in.wait+w.RequestTimeout/2, func(conn Conn, err error) {
		in.busy = false
		switch {
		case s.ended:
		case err != nil:
			w.requestFailed(s, in, err)
		default:
			s.conn, s.err = conn, nil
			done()
		}
	})
}

func (w *Worker) requestFailed(s *session, in *slot, err error) {
	s.err = fmt.Errorf("queue %q on broker %d: %w", w.Group, s.node, err)
	switch v, code := retry.Judge(err), wire.CodeOf(err); {
	case s.closing:
		w.endSession(s)
	case code == wire.CodeQuota || code == wire.CodeBusy:
		in.notBefore = w.now.Add(max(v.Wait, tickInterval))
	case v.Again, code == wire.CodeUnknownMember, code == wire.CodeUnauthenticated && s.conn != nil: // a new login may succeed
		w.endSession(s)
	default:
		w.fail(s.err)
		for _, j := range w.jobs {
			if j.session == s {
				w.abandon(j)
			}
		}
		w.endSession(s)
	}
}

// partitionFailed stops the worker and returns true, unless time or a new view can help.
func (w *Worker) partitionFailed(s *session, id wire.PartitionID, code wire.Code) (final bool) {
	s.err = fmt.Errorf("queue %q in %s/%d: %w", w.Group, w.view.Topics[id.Topic].Name, id.Partition, code)
	if code == wire.CodeDenied {
		s.err = fmt.Errorf("%w: %s", s.err, retry.ExplainDenial(wire.OpRead, w.view.Topics[id.Topic].Name))
	}
	if v := retry.Judge(code); v.Again || v.Stale {
		w.host.Suspect()
		return false
	}
	w.fail(s.err)
	return true
}
