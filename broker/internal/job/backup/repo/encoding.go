package repo

import (
	"bytes"
	"errors"
	"fmt"
	"math"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/wire"
)

// A manifest or a plan is
//
//	| magic 4 | version u16 | summary | body length u32 | body CRC u32 | header CRC u32 | body |
//
// The version also covers what the chunks and the metadata items hold. It must rise
// when they can have bytes that the last release cannot read. Version 2 has the
// flag for holes, the kinds and keys of chunks, and only those settings that a user has set.
// Version 3 has the same layout, and the cancellations of feature level 5 in @delays, or copies
// that end at their mirror's cut, with items for its group offsets.
const (
	magic       = "TLBK"
	headerBytes = 4 + 2 + idBytes + 8 + 1 + 4 + 4 + 8 + 8 + 4 + 4 + 4
)

// The flags of a summary.
const (
	flagScheduled = 1 << iota
	flagHoles
)

func flag(set bool, bit uint8) uint8 {
	if set {
		return bit
	}
	return 0
}

type header struct {
	Summary
	length, crc uint32
}

func (h header) encode() []byte {
	version := uint16(1)
	if h.Version3 {
		version = 3
	} else if h.Version2 {
		version = 2
	}
	b := append(wire.Append16([]byte(magic), version), h.ID...)
	b = append(wire.Append64(b, h.Time), flag(h.Scheduled, flagScheduled)|flag(h.Holes, flagHoles))
	b = wire.Append32(wire.Append32(b, int32(h.Topics)), int32(h.Partitions))
	b = wire.Append64(wire.Append64(b, h.Bytes), h.NewBytes)
	b = wire.Append32(wire.Append32(b, h.length), h.crc)
	return wire.Append32(b, Checksum(b))
}

func decodeHeader(b *[headerBytes]byte) (h header, _ error) {
	r := wire.NewReader(b[:])
	if string(r.Raw(len(magic))) != magic {
		return h, errors.New("it is not a Teralog backup")
	}
	version := r.U16()
	if version < 1 || version > 3 {
		return h, fmt.Errorf("it has format version %d, and this broker reads versions 1 to 3", version)
	}
	h.Version2, h.Version3 = version >= 2, version >= 3
	h.ID, h.Time = string(r.Raw(idBytes)), r.I64()
	flags := r.U8()
	h.Scheduled, h.Holes = flags&flagScheduled != 0, flags&flagHoles != 0
	h.Topics, h.Partitions, h.Bytes, h.NewBytes = int(r.I32()), int(r.I32()), r.I64(), r.I64()
	h.length, h.crc = r.U32(), r.U32()
	if r.U32() != Checksum(b[:headerBytes-4]) || h.length == 0 || h.length > maxManifestBytes {
		return h, errors.New("its header is damaged")
	}
	return h, r.Finish()
}

func appendList[T any](b []byte, list []T, one func([]byte, T) []byte) []byte {
	b = wire.AppendCount(b, len(list))
	for _, v := range list {
		b = one(b, v)
	}
	return b
}

// readList reads up to most elements, each of at least so many bytes.
func readList[T any](r *wire.Reader, least, most int, one func(*wire.Reader) T) (list []T) {
	n := r.Count(least)
	if n > most {
		r.Failf("a list of %d elements; the limit is %d", n, most)
	}
	for len(list) < n && r.Err() == nil {
		list = append(list, one(r))
	}
	return list
}

func (m *Manifest) encodeBody() []byte {
	b := wire.AppendString(append([]byte(nil), m.Cluster[:]...), m.TierURL)
	b = appendSettings(appendList(b, m.Brokers, wire.Append32), m.Defaults)
	b = appendList(b, m.Items, func(b []byte, it Item) []byte {
		return wire.AppendBytes(wire.AppendBytes(wire.AppendString(b, it.Table), []byte(it.Key)), it.Value)
	})
	return appendList(b, m.Topics, appendTopic)
}

func decodeBody(s Summary, body []byte, whole bool) (*Manifest, error) {
	r := wire.NewReader(body)
	m := &Manifest{ID: s.ID, Time: s.Time, Scheduled: s.Scheduled, Cluster: r.UUID(), TierURL: r.String()}
	m.Version2, m.Version3 = s.Version2, s.Version3
	m.Brokers = readList(r, 4, 1<<16, func(r *wire.Reader) wire.NodeID { return wire.NodeID(r.I32()) })
	m.Defaults = readSettings(r)
	m.Items = readList(r, 3, 1<<22, func(r *wire.Reader) Item { return Item{r.String(), string(r.Bytes()), bytes.Clone(r.Bytes())} })
	m.Topics = readList(r, 24, MaxPartitions, readTopic)
	if err := r.Finish(); err != nil {
		return nil, err
	}
	return m, m.check(whole)
}

func appendSettings(b []byte, settings []wire.Setting) []byte {
	return appendList(b, settings, func(b []byte, s wire.Setting) []byte { return wire.AppendString(wire.AppendString(b, s.Key), s.Value) })
}

func readSettings(r *wire.Reader) []wire.Setting {
	return readList(r, 2, 128, func(r *wire.Reader) wire.Setting { return wire.Setting{Key: r.String(), Value: r.String()} })
}

func appendTopic(b []byte, t *Topic) []byte {
	b = wire.Append64(wire.Append64(wire.AppendString(b, t.Name), t.ID), t.Created)
	b = wire.AppendBool(wire.AppendBool(wire.Append16(b, t.Replication), t.Compacted), t.Volatile)
	b = appendSettings(b, t.Settings)
	b = appendList(b, t.Growths, func(b []byte, g wire.Growth) []byte { return appendList(b, g.Epochs, wire.Append32) })
	return appendList(b, t.Partitions, func(b []byte, p *Partition) []byte { return appendList(p.Append(b), p.Chunks, appendChunk) })
}

func readTopic(r *wire.Reader) *Topic {
	t := &Topic{Name: r.String(), ID: wire.TopicID(r.U64()), Created: r.I64(), Replication: r.I16(), Compacted: r.Bool(), Volatile: r.Bool()}
	t.Settings = readSettings(r)
	t.Growths = readList(r, 1, 128, func(r *wire.Reader) wire.Growth {
		return wire.Growth{Epochs: readList(r, 4, MaxPartitions, func(r *wire.Reader) wire.Epoch { return wire.Epoch(r.I32()) })}
	})
	t.Partitions = readList(r, 49, MaxPartitions, func(r *wire.Reader) *Partition {
		return &Partition{ReadPosition(r), t, readList(r, idBytes+40, math.MaxInt, readChunk)}
	})
	return t
}

// Append appends the encoding of p.
func (p Position) Append(b []byte) []byte {
	b = wire.Append32(wire.Append64(b, p.ID.Topic), p.ID.Partition)
	b = wire.Append64(wire.Append64(wire.Append64(b, p.Start), p.Stable), p.End)
	return wire.Append64(wire.Append32(b, p.Epoch), p.Lineage)
}

// ReadPosition reads what Position.Append wrote.
func ReadPosition(r *wire.Reader) Position {
	id := wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}
	return Position{id, wire.Offset(r.I64()), wire.Offset(r.I64()), wire.Offset(r.I64()), wire.Epoch(r.I32()), r.U64()}
}

// chunkEncrypted is the flag of a chunk that ends with the id of its key.
const chunkEncrypted = 0x80

func appendChunk(b []byte, c Chunk) []byte {
	b = wire.Append64(wire.Append64(append(b, c.Backup...), c.Base), c.End)
	b = append(b, uint8(c.Kind)<<1|flag(c.Partial, 1)|flag(c.KeyID != 0, chunkEncrypted))
	b = wire.Append32(wire.Append64(b, c.Lineage), c.Epoch)
	b = wire.Append32(wire.Append64(b, c.Size), c.CRC)
	if c.KeyID != 0 {
		b = wire.Append64(b, c.KeyID)
	}
	return b
}

func readChunk(r *wire.Reader) Chunk {
	c := Chunk{Backup: string(r.Raw(idBytes)), Base: wire.Offset(r.I64()), End: wire.Offset(r.I64())}
	flags := r.U8()
	c.Kind, c.Partial = Kind(flags&^chunkEncrypted>>1), flags&1 != 0
	c.Lineage, c.Epoch, c.Size, c.CRC = r.U64(), wire.Epoch(r.I32()), r.I64(), r.U32()
	if flags&chunkEncrypted != 0 {
		c.KeyID = objstore.KeyID(r.U64())
	}
	return c
}
