package tier

import (
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/wire"
)

// dataKey matches the keys that a manifest may refer to.
var dataKey = regexp.MustCompile(`^data/[0-9a-f-]+/[0-9]+/[0-9a-f-]+\.[a-z]+(\.enc-[0-9a-f]{16})?$`)

func (t *Tier) source(topic wire.TopicID) string { return fmt.Sprintf("%v-%d", t.Cluster, topic) }

func (t *Tier) dataPrefix(id wire.PartitionID) string {
	return fmt.Sprintf("data/%s/%d/", t.source(id.Topic), id.Partition)
}

func topicPrefix(name string) string { return "topics/" + name + "/" }

func (t *Tier) headPrefix(name string, id wire.PartitionID) string {
	return fmt.Sprintf("%s%s/%d/", topicPrefix(name), t.source(id.Topic), id.Partition)
}

func (t *Tier) quarantinePrefix(name string, id wire.PartitionID) string {
	return fmt.Sprintf("quarantine/%s/%s/%d/", name, t.source(id.Topic), id.Partition)
}

// fence guards a partition's objects against the old voters of a recovered cluster, and
// against the deletion of an earlier topic whose id a restore has used again.
func (t *Tier) fence(name string, id wire.PartitionID, restores int64) objstore.Fence {
	return objstore.Fence{Store: t.Store, Key: t.Keys.Current(), Prefix: t.headPrefix(name, id), Generation: t.RecoveredAt, Turn: restores}
}

// An objectName is what a key under dataPrefix tells about its object.
type objectName struct {
	base       wire.Offset
	generation int64 // of the first manifest that could refer to it
	epoch      wire.Epoch
}

func (t *Tier) newKey(id wire.PartitionID, n objectName, suffix string) string {
	random := t.NewID()
	return t.encrypted(fmt.Sprintf("%s%020d-%d-%d-%x%s", t.dataPrefix(id), n.base, n.generation, n.epoch, random[:8], suffix))
}

// successorKey is newKey for a data object that replaces another. It keeps that one's origin.
func (t *Tier) successorKey(id wire.PartitionID, old ref, n objectName) string {
	if origin := t.origin(id, old); origin != "" {
		return t.newKey(id, n, originMark+origin+".log")
	}
	return t.newKey(id, n, ".log")
}

const originMark = "--"

// origin returns the other cluster's source that has an object's records, or "".
func (t *Tier) origin(id wire.PartitionID, object ref) string {
	if !strings.HasPrefix(object.key, t.dataPrefix(id)) {
		return strings.Split(object.key, "/")[1]
	}
	name, _, _ := strings.Cut(path.Base(object.key), ".")
	_, origin, _ := strings.Cut(name, originMark)
	return origin
}

// encrypted returns the name for a new object.
func (t *Tier) encrypted(plain string) string { return t.Keys.Current().Name(plain) }

// hasSuffix reports whether an object, encrypted or not, is of the kind with that suffix.
func hasSuffix(key, suffix string) bool {
	plain, _ := objstore.SplitName(key)
	return strings.HasSuffix(plain, suffix)
}

// replaceSuffix keeps the encryption key in the name.
func replaceSuffix(key, old, suffix string) string {
	plain, id := objstore.SplitName(key)
	return id.Name(strings.TrimSuffix(plain, old) + suffix)
}

func parseKey(key string) (n objectName, ok bool) {
	_, err := fmt.Sscanf(path.Base(key), "%d-%d-%d-", &n.base, &n.generation, &n.epoch)
	return n, err == nil && dataKey.MatchString(key)
}
