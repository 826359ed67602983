package delay

import (
	"cmp"
	"math"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// surveyInterval limits how often a shard with due records asks the others.
const surveyInterval = 50 * time.Millisecond

// A survey finds out up to when all partitions of a feed have applied their tombstones.
type survey struct {
	until    int64         // records that are due by then may go
	nextAt   time.Duration // for another request
	deadline time.Duration // for a complete response; 0: none is missing
}

// awaitsOthers reports whether the due head of p must wait for the tombstones of f's other partitions.
func (s *intakes) awaitsOthers(f feed, p *page) bool {
	if f.partitions < 2 {
		return false
	}
	v, now := s.surveys[f], s.m.c.Now()
	if v == nil || v.expired(now.Mono) || v.until > now.Wall { // the clock may have been set back
		v = new(survey)
		s.surveys[f] = v
	}
	if p.head.due <= v.until {
		return false
	}
	if now.Mono >= v.nextAt {
		s.ask(v, f, p.writer.Value().Via)
	}
	return v.deadline == 0 || now.Mono <= v.deadline
}

func (v *survey) expired(now time.Duration) bool { return now > v.nextAt+maxForwardWait }

func (s *intakes) ask(v *survey, f feed, via string) {
	m, sent := s.m, s.m.c.Now()
	v.nextAt, v.deadline = sent.Mono+maxIntakeSilence, cmp.Or(v.deadline, sent.Mono+maxForwardWait)
	req := peer.CancelInShardRequest{Topic: f.target, Via: via, Source: f.source, Partitions: f.partitions}
	m.c.CancelKeys(req, func(resp peer.CancelInShardResponse, err error) {
		m.shard.Post(func() {
			if err != nil {
				v.nextAt = max(sent.Mono+maxRetryPause, m.shard.Now().Mono)
				return
			}
			v.until, v.nextAt, v.deadline = max(v.until, min(sent.Wall, resp.TakenUntil)), sent.Mono+surveyInterval, 0
			i, _ := m.search(wire.PartitionID{Topic: f.target})
			for ; i < len(m.targets) && m.targets[i].id.Topic == f.target; i++ {
				m.unblock(m.targets[i], errOthersBehind)
			}
		})
	})
}

// report responds to a survey. It appends nothing.
func (s *intakes) report(req *peer.CancelInShardRequest) (resp peer.CancelInShardResponse, _ error) {
	resp.TakenUntil = math.MaxInt64
	for _, r := range s.routesOf(feed{req.Source, req.Topic, req.Partitions}) {
		switch in := s.all[r]; {
		case s.failing(in):
			return resp, errSourceBlocked(req.Via, r)
		case in.lag > 0 || in.deferred: // this broker has yet to learn of the growth
			resp.TakenUntil = min(resp.TakenUntil, in.takenUntil)
		}
	}
	return resp, nil
}
