package shardtest

import (
	"bytes"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const topicID = 2

// A Host stands in for a broker that leads every partition of an internal
// topic. It belongs to one goroutine, and work happens only inside its methods.
type Host struct {
	// Refuse, if set, fails appends before they reach the log.
	Refuse error
	// Damaged fails every read.
	Damaged bool
	// Following makes the host a follower, and Uncommitted keeps a new leader from
	// committing its log. Call Elect after changing them.
	Following, Uncommitted bool
	// These count what the runtime has read and appended.
	ReadBytes, AppendedBytes int

	now     mem.Now
	wheel   *mem.Wheel
	epoch   wire.Epoch
	logs    [][]entry
	wakes   []func()
	ready   []func()
	holding bool
	held    []func(error)
}

type entry struct {
	offset wire.Offset
	epoch  wire.Epoch
	shard.Record
	batch wire.Batch // as it was appended, until a compaction
}

// New returns a host with empty logs.
func New(partitions int) *Host {
	return &Host{now: mem.Now{Wall: 1_800_000_000_000}, wheel: mem.NewWheel(), logs: make([][]entry, partitions)}
}

// Config returns the configuration for a runtime on this host.
func (h *Host) Config() shard.Config {
	return shard.Config{TopicID: topicID, Topic: h, Now: h.Now, Wheel: h.wheel, Log: slog.New(slog.DiscardHandler),
		NewTask: func(f func()) func() {
			wake := func() { h.ready = append(h.ready, f) }
			h.wakes = append(h.wakes, wake)
			return wake
		}}
}

// Now returns the manual clock's time.
func (h *Host) Now() mem.Now { return h.now }

// Settle runs all work that needs no time to pass.
func (h *Host) Settle() {
	for len(h.ready) > 0 {
		f := h.ready[0]
		h.ready = h.ready[1:]
		f()
	}
}

// Advance lets d pass, firing each timer at its time.
func (h *Host) Advance(d time.Duration) {
	for end := h.now.Mono + d; ; {
		h.Settle()
		next := h.wheel.Advance(h.now.Mono)
		if len(h.ready) > 0 {
			continue
		}
		if h.now.Mono >= end {
			return
		}
		if next < 0 || next > end {
			next = end
		}
		h.now.Wall += next.Milliseconds() - h.now.Mono.Milliseconds()
		h.now.Mono = next
	}
}

// Hold keeps appends in flight until Release or Elect.
func (h *Host) Hold() { h.holding = true }

// Release commits the held appends.
func (h *Host) Release() { h.finishHeld(nil) }

// Held returns how many appends are in flight.
func (h *Host) Held() int { return len(h.held) }

// Finish ends the oldest held append, which is committed unless err refuses it.
func (h *Host) Finish(err error) {
	finish := h.held[0]
	h.held = h.held[1:]
	finish(err)
	h.Settle()
}

// Elect starts a new leader epoch, which reloads every machine. Held appends are lost.
func (h *Host) Elect() {
	h.epoch++
	for _, wake := range h.wakes {
		wake()
	}
	h.finishHeld(wire.CodeTimeout)
}

func (h *Host) finishHeld(err error) {
	for _, finish := range h.held {
		finish(err)
	}
	h.holding, h.held = false, nil
	h.Settle()
}

// Compact drops superseded records and tombstones, except at the end of a log.
// It returns the number of keys that have a value, the reserved key excluded.
func (h *Host) Compact() (live int) {
	for p, log := range h.logs {
		end, latest := h.State(int32(p)).End, map[string]wire.Offset{}
		for i, e := range log {
			log[i].batch = nil
			latest[string(e.Key)] = e.offset
		}
		h.logs[p] = slices.DeleteFunc(log, func(e entry) bool {
			keep := latest[string(e.Key)] == e.offset && e.Value != nil && string(e.Key) != "\x00"
			if keep {
				live++
			}
			return !keep && e.offset != end-1
		})
	}
	return live
}

// Replicate stores another leader's record at an offset, and drops those after it.
func (h *Host) Replicate(p int32, offset wire.Offset, r shard.Record) {
	kept := slices.DeleteFunc(h.logs[p], func(e entry) bool { return e.offset >= offset })
	h.logs[p] = append(kept, entry{offset, h.epoch, r, nil})
}

// Lose drops the records in [from, to), as skipping damage does. Later ones must exist.
func (h *Host) Lose(p int32, from, to wire.Offset) {
	h.logs[p] = slices.DeleteFunc(h.logs[p], func(e entry) bool { return from <= e.offset && e.offset < to })
}

// Partitions implements shard.Topic.
func (h *Host) Partitions() int { return len(h.logs) }

// State implements shard.Topic.
func (h *Host) State(p int32) shard.State {
	st := shard.State{Damaged: h.Damaged, Leader: !h.Following, Epoch: h.epoch, Ready: !h.Uncommitted}
	if log := h.logs[p]; len(log) > 0 {
		st.End = log[len(log)-1].offset + 1
		st.Committed = st.End
		st.EpochBefore = func(end wire.Offset) wire.Epoch {
			return log[slices.IndexFunc(log, func(e entry) bool { return e.offset >= end-1 })].epoch
		}
	}
	return st
}

// Read implements shard.Topic.
func (h *Host) Read(p int32, from, bound wire.Offset, maxBytes int) (batches []byte, next wire.Offset, err error) {
	if h.Damaged {
		return nil, from, &storage.CorruptRange{From: from, To: bound}
	}
	b := wire.NewBuilder(wire.BuilderOptions{Topic: topicID, Partition: p, MaxBytes: wire.MaxBatchBytes})
	at, _ := slices.BinarySearchFunc(h.logs[p], from, func(e entry, o wire.Offset) int { return int(e.offset - o) })
	for _, e := range h.logs[p][at:] {
		if e.offset >= bound || len(batches) > maxBytes {
			return batches, min(e.offset, bound), nil
		}
		if _, err := b.Add(h.now.Wall, e.Key, e.Value, nil); err != nil {
			return nil, from, err
		}
		buf, err := b.Build()
		if err != nil {
			return nil, from, err
		}
		wire.Batch(buf.B).Stamp(e.offset, 0, h.now.Wall, false)
		batches = append(batches, buf.B...)
		h.ReadBytes += max(len(buf.B), len(e.batch)) // a real log has no smaller unit
		buf.Release()
	}
	return batches, bound, nil
}

// ReadPart implements shard.Topic.
func (h *Host) ReadPart(p int32, offset wire.Offset, position int64, buf []byte) error {
	at, found := slices.BinarySearchFunc(h.logs[p], offset, func(e entry, o wire.Offset) int { return int(e.offset - o) })
	if h.Damaged || !found {
		return io.EOF
	}
	h.ReadBytes += len(buf)
	_, err := bytes.NewReader(h.logs[p][at].batch).ReadAt(buf, position)
	return err
}

// Append implements shard.Topic.
func (h *Host) Append(p int32, epoch wire.Epoch, at wire.Offset, b wire.Batch, done func(error)) {
	finish := func(err error) {
		first := h.State(p).End
		if err == nil && first != at {
			err = wire.CodeConflict
		}
		if err == nil {
			b.Stamp(first, epoch, h.now.Wall, false)
			stored := bytes.Clone(b)
			h.AppendedBytes += len(b)
			err = b.Records(new(wire.Decoder), func(r *wire.Record) error {
				h.logs[p] = append(h.logs[p], entry{r.Offset, epoch, shard.Record{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}, stored})
				return nil
			})
		}
		done(err)
	}
	switch {
	case epoch != h.epoch:
		finish(wire.CodeNotLeader)
	case h.holding:
		h.held = append(h.held, finish)
	default:
		finish(h.Refuse)
	}
}
