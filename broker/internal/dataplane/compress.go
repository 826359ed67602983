package dataplane

import (
	"errors"
	"hash/crc32"

	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A leader applies compression.type on a validator, and in the request's own memory unless the batch grows.
// A request first waits for a Reservation of what it may need. If its batches outgrow that, it is
// appended in parts, and each part reuses the memory of the one before once that is acknowledged.
//
// A partition recognizes a retry by the CRC of its stored bytes. Those differ if the setting has
// changed since the original, or if another leader's encoder has written it. The partition then
// refuses the retry as SEQUENCE_REUSED, and the leader compares the records of the original.

// minCompressedBytes is the size of records below which a codec saves too little to pay for a worker.
const minCompressedBytes = 128

// ErrOriginalUnread is indefinite, because the batch may be a retry of one that was stored.
var ErrOriginalUnread = wire.Errorf(wire.CodeTimeout, "the batch that this one may repeat cannot be read")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// planCompression notes what is to happen to the batch of e. It leaves the broker's own
// batches alone, since a coordinator looks for them in the log by their CRC.
func (e *entry) planCompression(batch wire.Batch) {
	p, config := e.request, &e.topic.Config
	applies := p.Caller != nil
	e.sentCRC, e.sentLength = batch.RecordsCRC(), batch.RecordsLength()
	e.compressible = applies && !compressed(batch) && batch.RecordsLength() >= minCompressedBytes
	codec := batch.Codec()
	if codec == wire.Xerial {
		codec = wire.Snappy
	}
	// Only a listener that compares originals itself recognizes the retry of a converted batch on every leader.
	convertible := applies && compressed(batch) && p.Kafka.NameOriginals
	e.unconverted = (e.compressible || convertible) && !config.KeepsCodecs() && codec != config.Compression
	if e.unconverted && convertible && config.Compression == wire.None && int64(wire.HeaderSize+e.sentLength) > e.maxConvertedBytes() {
		e.unconverted = false
	}
}

// maxConvertedBytes bounds the batch of e after a conversion. One that would be larger stays as it was
// sent, because a refusal would be wrong for the retry of a batch that was stored under another setting.
func (e *entry) maxConvertedBytes() int64 {
	return min(wire.MaxBatchBytes, e.topic.Config.SegmentBytes, e.request.plane.Memory.Max()/2)
}

// workBytes bounds the memory that a worker needs for the batch of e: while it runs, and until the ack.
func (e *entry) workBytes() (scratch, kept int64) {
	batch, records := e.request.Batches[e.index], int64(e.sentLength)
	switch {
	case !compressed(batch) || !e.unchecked && !e.unconverted:
		return 0, 0
	case !e.unconverted:
		return records, 0
	case e.topic.Config.Compression == wire.None:
		return records, wire.HeaderSize + records
	}
	encoded := wire.HeaderSize + records + records/6 + 64 // no codec needs more
	return records + encoded, encoded
}

// convert runs on a worker, within the request's reservation.
func (e *entry) convert() error {
	p, config := e.request, &e.topic.Config
	batch := &p.Batches[e.index]
	e.unconverted = false
	if !compressed(*batch) {
		*batch = batch.Compress(config.Compression)
		e.bytes = int64(len(*batch))
		return nil
	}
	converted, err := batch.AppendConverted(nil, &p.decoder, config.Compression)
	size := int64(len(converted))
	switch {
	case err != nil || size > e.maxConvertedBytes():
		return err
	case size <= e.bytes:
		*batch = append((*batch)[:0], converted...)
	default:
		e.sent, *batch = *batch, converted
		p.grown += size
	}
	e.bytes = size
	return nil
}

// maybeCompareOriginal takes over a refusal that compression may have caused, and reports
// whether it did. It then calls finish again.
func (e *entry) maybeCompareOriginal(refusal error) bool {
	p := e.request
	reused, ok := errors.AsType[reusedSequences](refusal)
	if !ok || reused.Original() < 0 || !e.compressible || p.Kafka.NameOriginals {
		return false
	}
	e.compressible = false
	id := e.partition.ID()
	at := wire.FetchPartition{
		Topic: id.Topic, Partition: id.Partition, Offset: reused.Original(), Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1,
	}
	f := &Fetch{Positions: []wire.FetchPartition{at}, MinBytes: 1, MaxBytes: 1, MaxWait: p.Timeout, Form: Bytes}
	end := func(at storage.Appended, err error) {
		f.Release()
		e.finish(at, err)
	}
	f.Done = func(err error) {
		if err != nil || !p.plane.validators.Submit(func() { e.compareOriginal(f, refusal, end) }, nil) {
			end(storage.Appended{}, ErrOriginalUnread)
		}
	}
	// The caller is the partition's event loop, which must not read.
	if !p.plane.validators.Submit(func() { p.plane.Fetch(f) }, nil) {
		e.finish(storage.Appended{}, ErrOriginalUnread)
	}
	return true
}

// compareOriginal ends the write as a retry if f has read its records, and with the refusal if it has read others.
func (e *entry) compareOriginal(f *Fetch, refusal error, end func(storage.Appended, error)) {
	p, stored := e.request, wire.Batch(f.Results[0].Data)
	var decoder wire.Decoder
	defer decoder.Release()
	if !IsWhole(stored, f.Positions[0].Offset) {
		end(storage.Appended{}, ErrOriginalUnread)
		return
	}
	stored = stored[:stored.Len()]
	if stored.RecordsLength() != e.sentLength { // so no more is decompressed than the request is charged for
		end(storage.Appended{}, refusal)
		return
	}
	switch records, err := decoder.Section(stored); {
	case err != nil:
		end(storage.Appended{}, ErrOriginalUnread)
	case crc32.Checksum(records, castagnoli) != e.sentCRC:
		end(storage.Appended{}, refusal)
	default:
		// The partition decides about fencing and acks as for any retry. The Refusal keeps it from appending.
		w := repl.Write{
			Batch: stored, Acks: p.Acks, Rules: storage.Rules{Refusal: ErrOriginalUnread},
			Deadline: p.deadline(), Since: p.began.Mono, At: &e.at, Done: end,
		}
		p.append(e.topic, e.partition, []repl.Write{w}, nil)
	}
}

// IsWhole reports whether fetched bytes begin with the batch at an offset, and compaction has left all its records.
func IsWhole(fetched wire.Batch, base wire.Offset) bool {
	return len(fetched) >= wire.HeaderSize && fetched.BaseOffset() == base && fetched.Count() > int(fetched.LastOffsetDelta())
}
