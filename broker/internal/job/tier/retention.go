package tier

import (
	"math"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A retention says which of the oldest objects are dropped.
type retention struct {
	start  wire.Offset // those that end at or below it
	before int64       // those last appended to by this time, in ms
	excess int64       // and up to so many bytes

	graceAfter int64       // age drops the objects that were last appended to after this time, in ms,
	unread     wire.Offset // only if they end at or below this offset

	held      bool // age and size drop only the objects that end at or below committed
	committed wire.Offset
}

func (k *retention) expires(r ref) bool {
	old := r.maxAppend <= k.before && (r.maxAppend <= k.graceAfter || r.end <= k.unread)
	return r.end <= k.start || (old || r.bytes <= k.excess) && (!k.held || r.end <= k.committed)
}

// retention applies a topic's limits, counting each offset once.
func (a *archiver) retention(v *repl.View, t *coord.Topic, ptr pointer, now mem.Now) retention {
	k, c := retention{start: ptr.start, before: math.MinInt64}, &t.Config
	if a.RetentionHeld != nil && a.RetentionHeld() {
		a.dispatcher.sawHold.Store(true)
		return k
	}
	if t.Trashed() || c.Held() {
		return k
	}
	if c.RetentionAge > 0 {
		k.before, k.graceAfter = now.Cutoff(c.RetentionAge), now.Cutoff(c.RetentionAge+c.RetentionGrace())
	}
	if c.RetentionBytes > 0 {
		k.excess = ptr.manifest.bytes + v.Log.Bytes() - v.Log.SealedBytes(0, ptr.next()) - c.RetentionBytes
	}
	if a.Unread != nil {
		var from, to wire.Offset
		if ptr.manifest.key != "" && ptr.oldest.maxAppend <= k.before && !k.expires(ptr.oldest) {
			from, to = ptr.oldest.base, ptr.oldest.end
		}
		k.unread = a.Unread(a.p, from, to)
	}
	if ptr.manifest.key != "" && k.expires(ptr.oldest) && len(t.AwaitedGroups()) > 0 {
		k.held, k.committed = true, a.Committed(t, a.id.Partition, ptr.oldest.end)
	}
	return k
}

// expire returns list without its expired objects, and the oldest that stays.
func (a *archiver) expire(list []ref, k *retention, generation int64) (rest []ref, oldest ref, err error) {
	for ; len(list) > 0 && k.expires(list[0]); list = list[1:] {
		k.start, k.excess = max(k.start, list[0].end), k.excess-list[0].bytes
	}
	if len(list) == 0 {
		return nil, ref{}, nil
	}
	if list[0].kind == kindObject {
		return list, list[0], nil
	}
	page, err := a.getNode(list[0])
	if err != nil {
		return nil, ref{}, err
	}
	switch rest, oldest, err = a.expire(page.children, k, generation); {
	case err != nil:
	case len(rest) == 0:
		return a.expire(list[1:], k, generation)
	case len(rest) < len(page.children):
		list[0], err = a.putPage(rest, generation)
	}
	return list, oldest, err
}
