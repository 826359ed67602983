package audit

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// resendBackoff lets the other batches pass one that has failed.
const resendBackoff = 5 * time.Second

// A resender gives the targets the batches whose commits are late. A target may have missed or
// lost them, and otherwise their lines replace its much larger logs. No response waits for this.
// The recorder's lock guards it, and each resendState.
type resender struct {
	task *work.Task           // shares its queue with flush, which wakes it once an interval
	busy map[wire.NodeID]bool // a file is on its way there
}

// A resendState is what one batch has achieved at each target.
type resendState map[wire.NodeID]resendResult

type resendResult struct {
	process wire.UUID // that has the batch
	err     error
	retryAt time.Duration
}

// A holder is a target that is in sync, or is full and so needs the smaller files.
type holder struct {
	node    wire.NodeID
	process wire.UUID
}

func (s *sealed) missingAt(h holder) bool {
	return (s.log != nil || s.recovered()) && s.resent[h.node].process != h.process
}

// holders returns those that have responded. With probe, it has them checked, since
// without a controller nothing else shows a restart.
func (s *copySender) holders(probe bool) (all []holder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	targets, _ := s.inUse()
	for _, to := range targets {
		to.probe = to.probe || probe
		if errors.Is(to.err, wire.CodeBusy) {
			all = append(all, holder{to.node, cmp.Or(to.process, s.image.Broker(to.node).Incarnation)})
		} else if to.err == nil && to.process != (wire.UUID{}) {
			all = append(all, holder{to.node, to.process})
		}
	}
	return all
}

// resend begins the next transfer to each holder that has none.
func (t *Trail) resend() {
	holders := t.sender.holders(true)
	t.sendCopies()
	for _, h := range holders {
		s := t.nextResend(h, t.Now().Mono)
		if s == nil {
			continue
		}
		done := func(process wire.UUID, err error) { t.endResend(s, h, process, err) }
		if file, err := t.fileToResend(s); len(file) > 0 {
			t.sendFile(h.node, s.id, file, 0, done)
		} else {
			done(h.process, err)
		}
	}
}

// nextResend returns the oldest late batch that h lacks, or nil. endResend must follow.
func (t *Trail) nextResend(h holder, now time.Duration) *sealed {
	r := &t.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.spool.queue, func(s *sealed) bool {
		return s.batch == nil && now-s.since >= flushInterval && s.missingAt(h) && now >= s.resent[h.node].retryAt
	})
	if i < 0 || t.resender.busy[h.node] {
		return nil
	}
	t.resender.busy[h.node] = true
	return r.spool.queue[i]
}

func (t *Trail) endResend(s *sealed, h holder, process wire.UUID, err error) {
	t.recorder.mu.Lock()
	defer t.recorder.mu.Unlock()
	delete(t.resender.busy, h.node)
	if s.resent == nil {
		s.resent = resendState{}
	}
	if err != nil {
		s.resent[h.node] = resendResult{err: err, retryAt: t.Now().Mono + resendBackoff}
		return
	}
	s.resent[h.node] = resendResult{process: process}
	if process == h.process { // otherwise a probe must find the new process first
		t.resender.task.Wake()
	}
}

// fileToResend returns the intact frames of a packed batch. It is empty if they are of no use to others.
func (t *Trail) fileToResend(s *sealed) ([]byte, error) {
	if s.charge == 0 {
		return encodeLines(s.log.seed, s.lines), nil
	}
	file, err := readFile(t.FS, t.fileOf(s.id))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	size, last := scanFile(t.seedOf(s.id), file)
	if last == kindLine {
		return nil, nil
	}
	return file[:size], nil
}

// sendFile sends a file from an offset on, a part at a time.
func (t *Trail) sendFile(to wire.NodeID, id batchID, file []byte, offset int, done func(process wire.UUID, err error)) {
	end := min(offset+maxCopyRequestBytes, len(file))
	part := peer.AuditPart{Stream: id.stream, Number: id.number, Offset: int64(offset), Data: file[offset:end]}
	req, resp := &peer.ResendAuditRequest{Origin: t.Node, Part: part, Last: end == len(file)}, new(peer.ResendAuditResponse)
	t.Peers.Call(to, peernet.Service, req, resp, func(err error) {
		if err != nil || req.Last {
			done(resp.Incarnation, err)
		} else {
			t.sendFile(to, id, file, end, done)
		}
	})
}

// resendFailure names a holder that lacks an overdue batch. It is empty if there is none.
func (t *Trail) resendFailure() string {
	holders, r, now := t.sender.holders(false), &t.recorder, t.Now().Mono
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range holders {
		for _, s := range r.spool.queue {
			if now-s.since <= overdueAfter || !s.missingAt(h) {
				continue
			}
			cause := fmt.Sprintf("node %d has not yet copied its older uncommitted audit events to node %d", t.Node, h.node)
			if err := s.resent[h.node].err; err != nil {
				cause += ": " + err.Error()
			}
			return cause
		}
	}
	return ""
}
