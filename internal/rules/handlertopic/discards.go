package handlertopic

import (
	"encoding/base64"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/teralog/teralog/wire"
)

const (
	discardsPrefix = "teralog.discards.1:"
	maxDiscardRuns = 256  // about as many as the metadata can hold
	maxSkewMillis  = 5000 // between the clocks that stamp a record and its letter
)

// Discards remembers the records whose dead letters a group has discarded. Redrives keep it in the
// metadata of their progress. To fit there it gives up certainty, but never denies a discard.
//
// The metadata is a prefix and the base64 of these signed varints:
//
//	UnknownUntil
//	for each run: topic, partition, first and until as differences from the run before; end - first; sparse
type Discards struct {
	// Any record appended up to UnknownUntil, in milliseconds since the Unix epoch, may be among them. 0: none.
	UnknownUntil int64

	runs []discardRun // oldest first
}

type discardSource struct{ topic, partition int64 }

// sourceOf hashes the name, which is long, and which a reader of the offset may have no right to see.
func sourceOf(topic string, partition int32) discardSource {
	return discardSource{int64(crc32.ChecksumIEEE([]byte(topic))), int64(partition)}
}

type discardRun struct {
	discardSource
	first, end wire.Offset
	until      int64 // when its last letter was written; a later record belongs to a recreated topic
	sparse     bool  // only some of its records were discarded
}

// Add notes the record of a letter that was written at storedAt.
func (d *Discards) Add(topic string, partition int32, offset wire.Offset, storedAt int64) {
	added := discardRun{sourceOf(topic, partition), offset, offset + 1, storedAt, false}
	for i, r := range slices.Backward(d.runs) {
		if r.discardSource == added.discardSource && !r.sparse && (r.end == added.first || r.first == added.end) {
			d.runs[i].cover(added)
			return
		}
	}
	d.runs = append(d.runs, added)
	if len(d.runs) > maxDiscardRuns {
		d.shrink()
	}
}

func (r *discardRun) cover(other discardRun) {
	r.first, r.end, r.until = min(r.first, other.first), max(r.end, other.end), max(r.until, other.until)
}

// shrink merges the oldest two runs that share a partition, or else keeps only the time of the oldest run.
func (d *Discards) shrink() {
	oldest := map[discardSource]*discardRun{}
	for i, r := range d.runs {
		if into := oldest[r.discardSource]; into != nil {
			into.cover(r)
			into.sparse = true
			d.runs = slices.Delete(d.runs, i, i+1)
			return
		}
		oldest[r.discardSource] = &d.runs[i]
	}
	d.UnknownUntil = max(d.UnknownUntil, d.runs[0].until)
	d.runs = d.runs[1:]
}

// Find reports whether a letter of a record may have been discarded, and whether that is certain.
func (d *Discards) Find(topic string, partition int32, offset wire.Offset, appendTime int64) (possible, certain bool) {
	source, earliest := sourceOf(topic, partition), appendTime-maxSkewMillis
	possible = d.UnknownUntil > 0 && earliest <= d.UnknownUntil
	for _, r := range d.runs {
		if r.discardSource == source && r.first <= offset && offset < r.end && earliest <= r.until {
			possible, certain = true, certain || !r.sparse
		}
	}
	return possible, certain
}

// Encode returns at most wire.MaxCommitMetadata bytes, and shrinks d as far as that takes.
func (d *Discards) Encode() string {
	for {
		b, last := wire.AppendVarint(nil, d.UnknownUntil), discardRun{}
		for _, r := range d.runs {
			var sparse int64
			if r.sparse {
				sparse = 1
			}
			steps := []int64{r.topic - last.topic, r.partition - last.partition, int64(r.first - last.first), r.until - last.until}
			for _, n := range append(steps, int64(r.end-r.first), sparse) {
				b = wire.AppendVarint(b, n)
			}
			last = r
		}
		if text := discardsPrefix + base64.RawStdEncoding.EncodeToString(b); len(text) <= wire.MaxCommitMetadata {
			return text
		}
		d.shrink()
	}
}

// ResumeDiscards returns those of a progress, for a redrive that begins at the offset from. It also notes if
// letters have left without a trace, through an older client or a trim. now is in milliseconds since the Unix epoch.
func ResumeDiscards(progress wire.GroupOffset, from wire.Offset, now int64) Discards {
	d, recorded := DecodeDiscards(progress.Metadata)
	if from > 0 && (!recorded || from > progress.Offset) {
		d.UnknownUntil = now
	}
	return d
}

// DecodeDiscards undoes Encode. It returns false for other metadata, such as that of an older client's redrive.
func DecodeDiscards(metadata string) (Discards, bool) {
	text, ok := strings.CutPrefix(metadata, discardsPrefix)
	b, err := base64.RawStdEncoding.DecodeString(text)
	if !ok || err != nil {
		return Discards{}, false
	}
	in := wire.NewReader(b)
	d := Discards{UnknownUntil: in.Varint()}
	var r discardRun
	for in.Left() > 0 && in.Err() == nil {
		r.topic += in.Varint()
		r.partition += in.Varint()
		r.first += wire.Offset(in.Varint())
		r.until += in.Varint()
		r.end = r.first + wire.Offset(in.Varint())
		r.sparse = in.Varint() != 0
		d.runs = append(d.runs, r)
	}
	if in.Err() != nil {
		return Discards{}, false
	}
	return d, true
}
