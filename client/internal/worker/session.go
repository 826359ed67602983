package worker

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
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
	conn       *rpc.Conn // nil until the first response
	fetch, ack slot
	interrupt  slot  // for the request that ends an idle poll
	err        error // of the last request
	closing    bool
	keepAlive  time.Duration

	partitions map[wire.PartitionID]bool // that the broker may have; true if that is certain
	dry        bool                      // the last fetch found no record
	poll       time.Duration             // the wait of the next fetch, if it is dry
	rerouted   bool                      // its partitions have changed since the last fetch
	reserved   int                       // of the worker's capacity, for the fetch in flight
	turn       uint64                    // worker.lastFetch at its last fetch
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
func (w *worker) sessionOn(node wire.NodeID) *session {
	if w.sessions[node] == nil && node != wire.NoNode {
		w.lastSession++
		w.sessions[node] = &session{node: node, number: w.lastSession, poll: longPoll, partitions: map[wire.PartitionID]bool{},
			orphans: map[*job]bool{}}
	}
	return w.sessions[node]
}

func (w *worker) needs(s *session) bool {
	return s.held+len(s.orphans) > 0 || !w.stopping() && len(w.assigned[s.node]) > 0
}

// endSession replaces s, if the worker still needs its broker.
func (w *worker) endSession(s *session) {
	delete(w.sessions, s.node)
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
func (w *worker) send(s *session, in *slot, req, resp wire.Message, done func()) {
	in.busy, in.sent = true, w.now
	conn, timeout := s.conn, longPoll+in.wait+w.RequestTimeout/2
	w.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(w.requests, timeout)
		defer cancel()
		var err error
		if conn == nil {
			conn, err = w.Host.Connect(ctx, s.node)
		}
		if err == nil {
			err = conn.Do(ctx, req, resp)
		}
		if err != nil && conn != nil && ctx.Err() != nil {
			conn.Close()
		}
		w.post(func() {
			in.busy = false
			switch {
			case w.sessions[s.node] != s:
			case err != nil:
				w.requestFailed(s, in, err)
			default:
				s.conn, s.err = conn, nil
				done()
			}
		})
	})
}

func (w *worker) requestFailed(s *session, in *slot, err error) {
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
func (w *worker) partitionFailed(s *session, id wire.PartitionID, code wire.Code) (final bool) {
	s.err = fmt.Errorf("queue %q in %s/%d: %w", w.Group, w.view.Topics[id.Topic].Name, id.Partition, code)
	if code == wire.CodeDenied {
		s.err = fmt.Errorf("%w: %s", s.err, retry.ExplainDenial(wire.OpRead, w.view.Topics[id.Topic].Name))
	}
	if v := retry.Judge(code); v.Again || v.Stale {
		w.Host.Suspect()
		return false
	}
	w.fail(s.err)
	return true
}
