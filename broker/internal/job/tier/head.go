package tier

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// A head is a copy in the store of a committed pointer, with what a restore needs
// to know about the topic. The greatest key of a partition is its newest head.
//
//	| "TLh" 1 | pointer | metadata offset | partitions | count | settings | CRC u32 |
type head struct {
	pointer
	version    wire.Offset // of the metadata
	partitions int
	settings   []wire.Setting
}

const (
	headMagic    = "TLh\x01"
	headSuffix   = ".head"
	maxHeadBytes = 64 << 10
)

// loginsRequired is among the settings of a head while its cluster requires logins. No topic
// has that setting, so an older release refuses to restore from such a head.
var loginsRequired = wire.Setting{Key: "logins", Value: "required"}

func (h head) encode() []byte {
	b := appendVarints(append([]byte(headMagic), h.pointer.encode()...), int64(h.version), int64(h.partitions))
	b = wire.AppendCount(b, len(h.settings))
	for _, s := range h.settings {
		b = wire.AppendString(wire.AppendString(b, s.Key), s.Value)
	}
	return wire.Append32(b, crc32.ChecksumIEEE(b))
}

func (t *Tier) getHead(o objstore.Object) (head, error) {
	b, err := t.get(ref{key: o.Key, size: min(max(o.Size, 8), maxHeadBytes)})
	if err != nil {
		return head{}, err
	}
	in := wire.NewReader(b)
	magic := string(in.Raw(len(headMagic)))
	h := head{pointer: readPointer(in), version: wire.Offset(in.Varint()), partitions: int(in.Varint())}
	for range in.Count(2) {
		h.settings = append(h.settings, wire.Setting{Key: in.String(), Value: in.String()})
	}
	if magic != headMagic || in.U32() != crc32.ChecksumIEEE(b[:len(b)-4]) || in.Finish() != nil || h.partitions < 1 || h.partitions > coord.MaxTopicPartitions {
		return head{}, fmt.Errorf("%s: %w", o.Key, wire.ErrCorrupt)
	}
	return h, nil
}

// getHeadAfter is getHead for a head that may replace ptr. Encryption is never turned off,
// so a plain head does not follow an encrypted manifest.
func (t *Tier) getHeadAfter(ptr pointer, o objstore.Object) (head, error) {
	if objstore.KeyOf(ptr.manifest.key) != 0 && objstore.KeyOf(o.Key) == 0 {
		return head{}, errPlainHead(o.Key)
	}
	return t.getHead(o)
}

func errPlainHead(key string) error {
	return fmt.Errorf("%w: %s is plain although its partition is encrypted, so no broker wrote it", wire.ErrCorrupt, key)
}

// newestHead returns an object without a key if the partition has no head.
func (t *Tier) newestHead(topic string, id wire.PartitionID) (newest objstore.Object, _ error) {
	for o, err := range t.Store.List(t.ctx, t.headPrefix(topic, id)) {
		if err != nil {
			return newest, err
		}
		if hasSuffix(o.Key, headSuffix) && o.Key > newest.Key {
			newest = o
		}
	}
	return newest, nil
}

func (a *archiver) keyOfHead(topic string, generation int64, version wire.Offset) string {
	return fmt.Sprintf("%s%020d-%020d%s", a.headPrefix(topic, a.id), generation, version, headSuffix)
}

// portableSettings returns native settings that configure a topic like t in a cluster
// without our defaults.
func portableSettings(t *coord.Topic) (settings []wire.Setting) {
	known := coord.TopicSettings()
	for n, s := range t.Config.Settings() {
		portable := s.Key != coord.KeyMinRacks && s.Key != kafkaconfig.CompressionType && s.Key != coord.KeyRepartition // which an older cluster would refuse
		needed := s.Value != known[n].Default || slices.Contains(t.Settings, s)
		if known[n].Varies {
			needed = t.Config.Chosen(s.Key)
		}
		if portable && needed {
			settings = append(settings, s)
		}
	}
	return settings
}

// writeHead writes a head unless the last one says the same, and has the current encryption key.
func (a *archiver) writeHead(image *coord.Image, t *coord.Topic, ptr pointer) error {
	h := head{ptr, image.Version(), len(t.Partitions), a.head.settings}
	if secure := auth.Required(image); t != a.described || secure != slices.Contains(h.settings, loginsRequired) {
		h.settings = portableSettings(t)
		if secure {
			h.settings = append(h.settings, loginsRequired)
		}
	}
	rotated := objstore.KeyOf(a.headKey) != a.Keys.Current() && h.version > a.head.version
	if h.pointer == a.head.pointer && h.partitions == a.head.partitions && slices.Equal(h.settings, a.head.settings) && !rotated {
		a.described = t
		return nil
	}
	if err := a.fence(ptr.topic, a.id, a.restores).Check(a.ctx); err != nil {
		return err
	}
	key := a.encrypted(a.keyOfHead(ptr.topic, ptr.generation, h.version))
	if err := a.Store.Put(a.ctx, key, bytes.NewReader(h.encode())); err != nil {
		return err
	}
	a.head, a.headKey, a.described, a.sweeping.due = h, key, t, true
	return nil
}

var errStoreAhead = errors.New("the object store is newer than this cluster's metadata, as after restoring a backup; " +
	"nothing is uploaded or deleted. `teralog topic restore` in an empty cluster recovers what the store holds")

// checkHead sets checked unless the store has a later generation than the
// metadata. Then the pointer's manifest has been deleted, and going on would delete
// the later records too. The newer manifest is adopted, but only for reading.
func (a *archiver) checkHead(ptr pointer) (edit, error) {
	newest, err := a.newestHead(ptr.topic, a.id)
	if err != nil {
		return nil, err
	}
	if newest.Key < a.keyOfHead(ptr.topic, ptr.generation+1, 0) {
		err := a.fence(ptr.topic, a.id, a.restores).Claim(a.ctx)
		a.checked, a.head.topic = err == nil, ptr.topic
		return nil, err
	}
	h, err := a.getHeadAfter(ptr, newest)
	if err != nil {
		return nil, err
	}
	if h.manifest == ptr.manifest {
		return nil, errStoreAhead
	}
	return func(p *pointer) error {
		p.manifest, p.start = h.manifest, max(p.start, min(h.start, p.end))
		return nil
	}, nil
}
