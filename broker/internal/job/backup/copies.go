package backup

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/backup/repo"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A mirror copies each partition at its own pace, so no hold in this cluster makes its copies
// consistent. They end at the mirror's cut instead, and the manifest has that cut's group offsets.
// It also says which records of the copied pages in @delays were pending; see restore_delays.go.

const (
	// mirrorCutsWait outlasts a failover of @mirrors. After it, a backup without the cuts is better than none.
	mirrorCutsWait    = 30 * time.Second
	snapshotPageBytes = 1 << 20
)

func isCopy(t *repo.Topic) bool {
	return slices.Contains(t.Settings, wire.Setting{Key: coord.KeyMirrorRole, Value: "target"})
}

// unsealDelayTopics opens the delay topics of m's copies. Their mirror had sealed them until a
// promotion, and a restore opens the copies as a promotion does.
func unsealDelayTopics(m *repo.Manifest) {
	copies := map[string]bool{}
	for _, t := range m.Topics {
		copies[t.Name] = isCopy(t)
	}
	for _, t := range m.Topics {
		if slices.ContainsFunc(t.Settings, func(s wire.Setting) bool { return s.Key == "delay.target" && copies[s.Value] }) {
			t.Settings = slices.DeleteFunc(t.Settings, func(s wire.Setting) bool { return s == sealed })
		}
	}
}

// checkNoneVoid fails while @delays has records that another cluster has taken over, since a restore would deliver them.
func checkNoneVoid(image *coord.Image) error {
	for item := range image.Items(meta.LinksTable, "") {
		if l, ok := meta.ReadLink(image, item); ok && l.VoidsDelays != delay.VoidNone {
			return waiting("mirror %s is still moving delayed records of %s to quarantine", l.Mirror, item.Key)
		}
	}
	return nil
}

func (c *cut) hasMirrorCuts() bool {
	for t := range included(c.before) {
		if t.Config.Mirror == coord.MirrorTarget {
			return c.before.TopicByID(coord.MirrorsTopic) != nil
		}
	}
	return false
}

// pauseMirrorCuts precedes the marks, so @delays has all pages of the cuts that are read after them.
// It leaves a failure to readMirrorCuts.
func (c *cut) pauseMirrorCuts() error {
	if leader, _ := checkpoint.StoreLeader(c.before); leader != wire.NoNode && c.hasMirrorCuts() {
		_, c.unpaused = c.d.broadcast([]wire.NodeID{leader}, pauseOrder{c.attempt})
	}
	return nil
}

// readMirrorCuts follows the marks, so the noted log starts and copied offsets stem from no later cut.
func (c *cut) readMirrorCuts() error {
	if !c.hasMirrorCuts() {
		return nil
	}
	d, err := c.d, c.fetchSnapshot()
	now := d.s.Node.Now().Mono
	switch {
	case err == nil:
		d.mirrorCutsDeadline = 0
	case d.mirrorCutsDeadline == 0:
		d.mirrorCutsDeadline = now + mirrorCutsWait
	case now >= d.mirrorCutsDeadline:
		d.s.Log.Warn("a backup goes on without the mirrors' cuts", "backup", d.job.ID, "err", err)
		return nil
	}
	return err
}

func (c *cut) fetchSnapshot() error {
	leader, _ := checkpoint.StoreLeader(c.before)
	if leader == wire.NoNode {
		return waiting("@mirrors has no leader")
	}
	if c.unpaused != nil {
		return c.unpaused
	}
	var data []byte
	for {
		reports, err := c.d.broadcast([]wire.NodeID{leader}, pageOrder{c.attempt, len(data)})
		if err != nil {
			return err
		}
		data = append(data, reports[0].Page...)
		if len(reports[0].Page) < snapshotPageBytes {
			c.mirrors, err = decodeSnapshot(data)
			return err
		}
	}
}

// serveSnapshot takes a snapshot for the first page, and keeps it until the last.
func (c *cutter) serveSnapshot(o pageOrder, respond func(report, error)) {
	if o.From != 0 {
		respond(c.page(o.From))
		return
	}
	c.s.Mirrors.Snapshot(o.Token, func(s checkpoint.Snapshot, err error) {
		first := func() {
			if o.Token != c.token {
				respond(report{}, errStale)
				return
			}
			c.snapshot = encodeSnapshot(s)
			respond(c.page(0))
		}
		if err != nil {
			respond(report{}, err)
		} else if !c.queue.Submit(first, nil) {
			respond(report{}, errBusy)
		}
	})
}

func (c *cutter) page(from int) (report, error) {
	if from < 0 || from > len(c.snapshot) {
		return report{}, errStale
	}
	page := c.snapshot[from:min(from+snapshotPageBytes, len(c.snapshot))]
	if len(page) < snapshotPageBytes {
		c.snapshot = nil
	}
	return report{Page: page}, nil
}

func encodeSnapshot(s checkpoint.Snapshot) []byte {
	b := wire.AppendCount(nil, len(s.Copies))
	for _, id := range slices.Sorted(maps.Keys(s.Copies)) {
		c := s.Copies[id]
		b = wire.AppendCount(wire.AppendBool(wire.Append64(b, id), c.Hidden), len(c.End))
		for n, end := range c.End {
			b = wire.Append64(wire.Append64(b, c.Stable[n]), end)
		}
		b = wire.AppendCount(b, len(c.Delays))
		for _, part := range c.Delays {
			b = wire.AppendBytes(b, part)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(s.Offsets)) {
		b = appendOffsets(wire.AppendString(b, group), s.Offsets[group])
	}
	return b
}

func decodeSnapshot(b []byte) (checkpoint.Snapshot, error) {
	s := checkpoint.Snapshot{Copies: map[wire.TopicID]checkpoint.CopyState{}, Offsets: map[string][]wire.GroupOffset{}}
	r := wire.NewReader(b)
	for range r.Count(10) {
		id, c := wire.TopicID(r.U64()), checkpoint.CopyState{Hidden: r.Bool()}
		for range r.Count(16) {
			c.Stable = append(c.Stable, wire.Offset(r.I64()))
			c.End = append(c.End, wire.Offset(r.I64()))
		}
		for range r.Count(1) {
			c.Delays = append(c.Delays, r.Bytes())
		}
		s.Copies[id] = c
	}
	for r.Left() > 0 && r.Err() == nil {
		group := r.String()
		s.Offsets[group] = readOffsets(r)
	}
	if err := r.Finish(); err != nil {
		return checkpoint.Snapshot{}, err
	}
	return s, nil
}

// applyMirrorCuts ends m's copies at their cuts and adds the cuts' offsets and delayed records. It returns what the backup lacks.
func applyMirrorCuts(m *repo.Manifest, s checkpoint.Snapshot) (warnings []string) {
	var uncut, shortened, hidden []string
	applied := map[wire.TopicID]bool{}
	for _, t := range m.Topics {
		if !isCopy(t) {
			continue
		}
		c := s.Copies[t.ID]
		if !reaches(t, c) {
			uncut = append(uncut, t.Name)
			continue
		}
		applied[t.ID] = true
		if shorten(t, c) {
			shortened = append(shortened, t.Name)
		}
		if c.Hidden {
			hidden = append(hidden, t.Name)
		}
		for _, part := range c.Delays {
			m.Items = append(m.Items, repo.Item{Table: delaysTable, Value: part})
		}
	}
	for _, group := range slices.Sorted(maps.Keys(s.Offsets)) {
		offsets := slices.DeleteFunc(s.Offsets[group], func(o wire.GroupOffset) bool { return !applied[o.ID.Topic] })
		if len(offsets) > 0 {
			m.Items = append(m.Items, repo.Item{Table: offsetsTable, Key: group, Value: appendOffsets(nil, offsets)})
		}
	}
	warn := func(text string, names []string) {
		if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("%s: %.*s.", text, maxTextBytes/3, strings.Join(names, ", ")))
		}
	}
	warn("these copies have no cut, so their transactions may be split and their pending delayed records are left out", uncut)
	warn("the records after the mirror's cut are left out of these copies", shortened)
	warn("the mirror's user may not read the pending delayed records of these copies, so they are left out", hidden)
	return warnings
}

// reaches reports whether c is a cut of t, and this cluster has not lost its records.
func reaches(t *repo.Topic, c checkpoint.CopyState) bool {
	return slices.EqualFunc(t.Partitions, c.End, func(p *repo.Partition, end wire.Offset) bool { return end <= p.End })
}

// shorten reports whether t had records after the cut. Retention may have passed an old one.
func shorten(t *repo.Topic, c checkpoint.CopyState) (shortened bool) {
	for n, p := range t.Partitions {
		end := max(c.End[n], p.Start)
		shortened = shortened || end < p.End
		p.Stable, p.End = max(c.Stable[n], p.Start), end
	}
	return shortened
}
