package worker

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/wire"
)

// maybeAcknowledge sends what is due, or closes a session that is no longer needed. While a session holds
// locks it is never silent for long, which keeps its connection open and reveals a failover.
func (w *Worker) maybeAcknowledge(s *session) {
	switch {
	case !s.ack.ready(w.now):
	case len(s.dueJobs()) > 0, s.held > 0 && w.now.Sub(s.ack.sent) > s.keepAlive && w.now.Sub(s.fetch.sent) > s.keepAlive:
		w.acknowledge(s)
	case w.needs(s) || s.fetch.busy || s.interrupt.busy:
	case s.conn == nil:
		w.endSession(s)
	default:
		s.closing = true
		req := &wire.QueueAckRequest{Session: s.number, Close: true}
		w.send(s, &s.ack, req, new(wire.QueueAckResponse), func() { w.endSession(s) })
	}
}

func (w *Worker) acknowledge(s *session) {
	jobs := slices.Clone(s.due[:min(len(s.due), wire.MaxQueueRecords)])
	s.due = append(s.due[len(jobs):], jobs...) // or those that keep failing would hold up the rest
	slices.SortFunc(jobs, func(a, b *job) int {
		return cmp.Or(compareIDs(a.ID, b.ID), cmp.Compare(a.Offset, b.Offset))
	})
	req, resp := &wire.QueueAckRequest{Session: s.number}, new(wire.QueueAckResponse)
	for i, j := range jobs {
		if i == 0 || j.ID != jobs[i-1].ID || j.alone || jobs[i-1].alone {
			req.Sets = append(req.Sets, wire.QueueAckSet{ID: j.ID})
		}
		set := &req.Sets[len(req.Sets)-1]
		set.Acks = append(set.Acks, wire.QueueAck{Offset: j.Offset, Type: cmp.Or(j.outcome, wire.AckRenew), Reason: j.reason})
		j.sent = j.outcome != 0
	}
	w.send(s, &s.ack, req, resp, func() {
		if len(resp.Results) != len(req.Sets) {
			w.requestFailed(s, &s.ack, wire.ErrCorrupt)
			return
		}
		for i, set := range req.Sets {
			for _, j := range jobs[:len(set.Acks)] {
				if j.held && j.session == s {
					w.acknowledged(j, resp.Results[i].Code, resp.LockMillis)
				}
			}
			jobs = jobs[len(set.Acks):]
		}
	})
}

func (w *Worker) acknowledged(j *job, code wire.Code, lockMillis uint32) {
	switch s := j.session; {
	case code == wire.CodeOK && j.sent:
		w.drop(j)
	case code == wire.CodeOK:
		j.lock(s.ack.sent, lockMillis)
		if j.outcome == 0 {
			j.due = false
		}
	case code == wire.CodeConflict && !j.alone: // the cause may be another record of its set
		j.alone = true
	case code == wire.CodeConflict: // the lock has ended, or the leader is loading it again
		j.orphan(s)
	case w.partitionFailed(s, j.ID, code):
		w.abandon(j)
	default:
		s.ack.notBefore = w.now.Add(retryPause)
	}
}
