package protocol

import "slices"

// Produce and Fetch are coded without reflection. The declarations in records.go stay the
// reference, and the tests compare the two in every version.

// A ProduceDecoder decodes one request after another into the same memory. The zero value is ready.
type ProduceDecoder struct {
	Request    ProduceRequest
	partitions []ProducePartition // of all topics
}

// Decode sets Request as the function Decode would, but does not tell null arrays from empty ones.
func (pd *ProduceDecoder) Decode(b []byte, f Format) error {
	d, m := decoder{Format: f, rest: b}, &pd.Request
	pd.partitions = pd.partitions[:0]
	d.textIf(f.Version >= 3, &m.TransactionalID)
	m.Acks = d.int16()
	m.TimeoutMillis = d.int32()
	m.Topics = resize(m.Topics, d.count())
	for i := range m.Topics {
		t := &m.Topics[i]
		d.text(&t.Name)
		t.Partitions = extend(&pd.partitions, d.count())
		for j := range t.Partitions {
			t.Partitions[j] = ProducePartition{Partition: d.int32(), Records: d.bytes(arrayPrefix)}
			d.skipTags()
		}
		d.skipTags()
	}
	d.skipTags()
	return d.err
}

// Partitions returns the number of partitions in Request.
func (pd *ProduceDecoder) Partitions() int { return len(pd.partitions) }

// DropPartitions removes them from Request, since their records keep the decoded bytes alive.
func (pd *ProduceDecoder) DropPartitions() {
	clear(pd.partitions)
	for i := range pd.Request.Topics {
		pd.Request.Topics[i].Partitions = nil
	}
}

// A FetchDecoder is like a ProduceDecoder.
type FetchDecoder struct {
	Request    FetchRequest
	partitions []FetchPartition
	forgotten  []int32
}

// Decode sets Request as the function Decode would, but does not tell null arrays from empty ones.
func (fd *FetchDecoder) Decode(b []byte, f Format) error {
	d, m := decoder{Format: f, rest: b}, &fd.Request
	fd.partitions, fd.forgotten = fd.partitions[:0], fd.forgotten[:0]
	m.Replica = d.int32If(f.Version <= 14, -1)
	m.MaxWaitMillis = d.int32()
	m.MinBytes = d.int32()
	m.MaxBytes = d.int32()
	m.ReadCommitted = d.integer(1) != 0
	m.SessionID = d.int32If(f.Version >= 7, 0)
	m.SessionEpoch = d.int32If(f.Version >= 7, -1)
	m.Topics = resize(m.Topics, d.count())
	for i := range m.Topics {
		t := &m.Topics[i]
		d.fetchTopic(&t.Name, &t.ID)
		t.Partitions = extend(&fd.partitions, d.count())
		for j := range t.Partitions {
			t.Partitions[j] = d.fetchPartition()
		}
		d.skipTags()
	}
	forgotten := 0
	if f.Version >= 7 {
		forgotten = d.count()
	}
	m.Forgotten = resize(m.Forgotten, forgotten)
	for i := range m.Forgotten {
		t := &m.Forgotten[i]
		d.fetchTopic(&t.Name, &t.ID)
		t.Partitions = extend(&fd.forgotten, d.count())
		for j := range t.Partitions {
			t.Partitions[j] = d.int32()
		}
		d.skipTags()
	}
	d.textIf(f.Version >= 11, &m.Rack)
	d.skipTags()
	return d.err
}

func (d *decoder) fetchTopic(name *string, id *[16]byte) {
	d.textIf(d.Version <= 12, name)
	clear(id[:])
	if d.Version >= 13 {
		copy(id[:], d.take(len(id)))
	}
}

func (d *decoder) fetchPartition() (q FetchPartition) {
	q.Partition = d.int32()
	q.LeaderEpoch = d.int32If(d.Version >= 9, -1)
	q.Offset = d.integer(8)
	q.LastFetchedEpoch = d.int32If(d.Version >= 12, -1)
	if d.Version >= 5 {
		q.LogStart = d.integer(8)
	}
	q.MaxBytes = d.int32()
	d.skipTags()
	return q
}

func (d *decoder) int16() int16 { return int16(d.integer(2)) }

func (d *decoder) int32() int32 { return int32(d.integer(4)) }

func (d *decoder) int32If(present bool, absent int32) int32 {
	if present {
		return d.int32()
	}
	return absent
}

// text reads a string, and allocates only if it differs from *s.
func (d *decoder) text(s *string) {
	if b := d.bytes(stringPrefix); string(b) != *s {
		*s = string(b)
	}
}

func (d *decoder) textIf(present bool, s *string) {
	if present {
		d.text(s)
	} else {
		*s = ""
	}
}

// count returns the length of an array, or 0 for null or an error.
func (d *decoder) count() int { return max(d.arrayLength(), 0) }

// resize returns s with n elements. It keeps the leading ones, whose strings may be reused.
func resize[T any](s []T, n int) []T {
	clear(s[min(n, len(s)):])
	return slices.Grow(s[:0], n)[:n]
}

// extend adds n elements to *s and returns them, for the caller to overwrite.
func extend[T any](s *[]T, n int) []T {
	from := len(*s)
	*s = slices.Grow(*s, n)[:from+n]
	return slices.Clip((*s)[from:])
}

func (e *Encoder) produceResponse(m *ProduceResponse) {
	e.length(len(m.Topics), arrayPrefix)
	for _, t := range m.Topics {
		e.text(t.Name)
		e.length(len(t.Partitions), arrayPrefix)
		for i := range t.Partitions {
			e.produceResult(&t.Partitions[i])
		}
		e.noTags()
	}
	if e.format.Version >= 1 {
		e.integer(int64(m.ThrottleMillis), 4)
	}
	e.tagsIf(m.Endpoints != nil, m)
}

func (e *Encoder) produceResult(r *ProduceResult) {
	e.integer(int64(r.Partition), 4)
	e.code(r.Code)
	e.integer(r.BaseOffset, 8)
	if e.format.Version >= 2 {
		e.integer(r.AppendTime, 8)
	}
	if e.format.Version >= 5 {
		e.integer(r.LogStart, 8)
	}
	if e.format.Version >= 8 {
		e.length(len(r.RecordErrors), arrayPrefix)
		for _, bad := range r.RecordErrors {
			e.integer(int64(bad.Index), 4)
			e.textOrNull(bad.Message)
			e.noTags()
		}
		e.textOrNull(r.Message)
	}
	e.tagsIf(r.Leader != Leader{}, r)
}

func (e *Encoder) textOrNull(s string) {
	if s == "" {
		e.length(-1, stringPrefix)
	} else {
		e.text(s)
	}
}

func (e *Encoder) fetchResponse(m *FetchResponse) {
	e.integer(int64(m.ThrottleMillis), 4)
	if e.format.Version >= 7 {
		e.code(m.Code)
		e.integer(int64(m.SessionID), 4)
	}
	e.length(len(m.Topics), arrayPrefix)
	for _, t := range m.Topics {
		if e.format.Version <= 12 {
			e.text(t.Name)
		} else {
			e.Bytes = append(e.Bytes, t.ID[:]...)
		}
		e.length(len(t.Partitions), arrayPrefix)
		for i := range t.Partitions {
			e.fetchResult(&t.Partitions[i])
		}
		e.noTags()
	}
	e.tagsIf(m.Endpoints != nil, m)
}

func (e *Encoder) fetchResult(r *FetchResult) {
	e.integer(int64(r.Partition), 4)
	e.code(r.Code)
	e.integer(r.HighWatermark, 8)
	e.integer(r.LastStable, 8)
	if e.format.Version >= 5 {
		e.integer(r.LogStart, 8)
	}
	e.length(len(r.Aborted), arrayPrefix)
	for _, txn := range r.Aborted {
		e.integer(txn.ProducerID, 8)
		e.integer(txn.FirstOffset, 8)
		e.noTags()
	}
	if e.format.Version >= 11 {
		e.integer(int64(r.PreferredReplica), 4)
	}
	e.splice(int(r.Records))
	e.tagsIf(r.Leader != Leader{}, r)
}
