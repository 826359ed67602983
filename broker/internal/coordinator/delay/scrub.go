package delay

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var errScrubWaits = wire.Errorf(wire.CodeBusy, "a page with delivered or cancelled records cannot be replaced yet")

// Scrub replaces the pages of some topics that still hold delivered or cancelled records, so that compaction removes those.
func (c *Coordinator) Scrub(req peer.ScrubDelaysRequest, done func(*peer.ScrubDelaysResponse, error)) {
	c.doCaughtUp(req.Shard, 0, func(m *machine) {
		resp, why := m.rewriter.scrub(req)
		m.shard.Commit(func(err error) { done(resp, cmp.Or(err, why)) })
	}, func(err error) { done(nil, err) })
}

func (r *rewriter) scrub(req peer.ScrubDelaysRequest) (*peer.ScrubDelaysResponse, error) {
	m := r.m
	resp := &peer.ScrubDelaysResponse{Before: req.Before}
	if req.Before < 0 {
		resp.Before = m.nextOffset()
	}
	var spent []*page
	for _, t := range m.targets {
		if !slices.Contains(req.Topics, t.id.Topic) {
			continue
		}
		if t.intent != nil && slices.ContainsFunc(t.intent.sources, func(s source) bool { return s.page < resp.Before }) {
			resp.More = t.blocked == nil // its pages stay until it has been delivered
			if !resp.More {
				return resp, errScrubWaits
			}
		}
		for _, p := range t.pages {
			if p.offset < resp.Before && p.isPending() && (p.holes != "" || p.position > 0) {
				spent = append(spent, p)
			}
		}
	}
	size := 0
	for _, p := range spent {
		if size >= rewriteBytes {
			resp.More = true
			break
		}
		if !r.mayReplace(p) {
			return resp, errScrubWaits
		}
		size += r.replace([]*page{p})
	}
	resp.End = m.nextOffset()
	return resp, nil
}
