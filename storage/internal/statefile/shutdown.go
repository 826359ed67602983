package statefile

import (
	"strings"

	"github.com/teralog/teralog/wire"
)

// Running marks a directory as in use. Without a CleanStop of the same start it
// means an unclean shutdown.
type Running struct {
	Start uint64 // number of the start, from 1
	// Suspect means that unsynced bytes may have been lost before this start and
	// that its recovery has not finished. A crash during that recovery must not
	// look like the crash of a process that had lost nothing.
	Suspect bool
	Boot    string // the kernel's boot id, "" if unknown, or the result of WithCache
	Journal bool   // the journal files are in use
}

// Encode returns | start u64 | suspect u8 | boot length uvarint | boot id |, and then a
// byte 1 if Journal is set.
func (r Running) Encode() []byte {
	b := wire.Append64(nil, r.Start)
	b = wire.AppendBool(b, r.Suspect)
	b = wire.AppendString(b, r.Boot)
	if r.Journal {
		b = append(b, 1)
	}
	return b
}

// DecodeRunning reverses Running.Encode.
func DecodeRunning(b []byte) (Running, error) {
	r := wire.NewReader(b)
	v := Running{Start: r.U64(), Suspect: r.Bool(), Boot: r.String()}
	v.Journal = r.Left() > 0
	if v.Journal && !r.Bool() {
		r.Failf("a journal flag of 0")
	}
	return v, r.Finish()
}

// A Failure records a failed fsync, after which the page cache may show bytes
// that the disk does not hold.
type Failure struct {
	Start  uint64
	Reason string
}

// Encode returns | start u64 | reason length uvarint | reason |.
func (f Failure) Encode() []byte {
	return wire.AppendText(wire.Append64(nil, f.Start), f.Reason)
}

// DecodeFailure reverses Failure.Encode.
func DecodeFailure(b []byte) (Failure, error) {
	r := wire.NewReader(b)
	f := Failure{Start: r.U64(), Reason: r.String()}
	return f, r.Finish()
}

// A CleanEnd is the stored form of storage.CleanEnd.
type CleanEnd struct {
	Point     Point
	Position  int64
	HeaderCRC uint32
}

// A CleanStop records a clean shutdown. It is valid only for the start that it
// names, because a power cut can bring a deleted file back.
type CleanStop struct {
	Start uint64
	Ends  map[wire.PartitionID]CleanEnd
}

// Encode returns
//
//	| start u64 | for each partition, sorted: point, position i64, headerCRC u32 |
func (c CleanStop) Encode() []byte {
	b := make([]byte, 0, 8+len(c.Ends)*endSize)
	b = wire.Append64(b, c.Start)
	for _, id := range SortedPartitions(c.Ends) {
		e := c.Ends[id]
		b = e.Point.append(b)
		b = wire.Append64(b, e.Position)
		b = wire.Append32(b, e.HeaderCRC)
	}
	return b
}

// DecodeCleanStop reverses CleanStop.Encode.
func DecodeCleanStop(b []byte) (CleanStop, error) {
	r := wire.NewReader(b)
	c := CleanStop{Start: r.U64(), Ends: make(map[wire.PartitionID]CleanEnd, len(b)/endSize)}
	last := wire.PartitionID{}
	for r.Left() > 0 {
		e := CleanEnd{Point: readPoint(r), Position: r.I64(), HeaderCRC: r.U32()}
		if r.Err() == nil && (byPartition(last, e.Point.ID) >= 0 || e.Position < -1) {
			r.Failf("end of partition %v after %v at %d", e.Point.ID, last, e.Position)
		}
		c.Ends[e.Point.ID], last = e, e.Point.ID
	}
	if err := r.Finish(); err != nil {
		return CleanStop{}, err
	}
	return c, nil
}

// Markers are the files that the previous run left in a directory.
type Markers struct {
	Running *Running   // nil if absent or damaged
	Stop    *CleanStop // likewise
	Failed  bool       // a failure marker exists, even a damaged one
}

// A Shutdown describes how the previous run ended. If it is neither Clean nor
// SameBoot, unsynced bytes may be lost.
type Shutdown struct {
	Clean    bool // every log ends where the CleanStop says
	SameBoot bool // all that the process wrote is still there, synced or not
	Warm     bool // the page cache may have survived, and may differ from the disk
}

// UnknownCache is a cache id that matches no id, not even itself.
const UnknownCache = "unknown"

const cacheSeparator = "#"

// WithCache extends a boot id by the id of a file system's page cache, which can be lost
// without a reboot. A release without cache ids takes the result for another boot.
func WithCache(boot, cache string) string {
	if boot == "" {
		return ""
	}
	return boot + cacheSeparator + cache
}

// Shutdown interprets the markers under the current value of Running.Boot. If either boot id
// is unknown it assumes the worst: unsynced bytes are lost, and the cache hides it.
// If either start has no cache id, the boot ids decide alone.
func (m Markers) Shutdown(boot string) Shutdown {
	last := m.Running
	if last == nil {
		return Shutdown{}
	}
	known := boot != "" && last.Boot != ""
	lastBoot, lastCache, _ := strings.Cut(last.Boot, cacheSeparator)
	boot, cache, _ := strings.Cut(boot, cacheSeparator)
	sameCache := lastCache == "" || cache == "" || cache == lastCache && cache != UnknownCache
	return Shutdown{
		Clean:    m.Stop != nil && m.Stop.Start == last.Start && !m.Failed,
		SameBoot: known && lastBoot == boot && sameCache && !last.Suspect && !m.Failed,
		Warm:     !known || lastBoot == boot,
	}
}
