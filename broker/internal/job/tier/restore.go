package tier

import (
	"errors"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// PlanRestore reads the heads of a topic that another cluster has tiered, and
// gives done the command that creates it here. No records are copied: the new
// pointers refer to that cluster's objects, which this one never deletes.
func (t *Tier) PlanRestore(req *wire.RestoreTopicRequest, done func(coord.RestoreTopic, error)) {
	fail := func(err error) { done(coord.RestoreTopic{}, err) }
	plan := func() {
		cmd, err := t.planRestore(req)
		if errors.Is(err, wire.CodeStoreKey) { // the client would retry it
			err = wire.Errorf(wire.CodeInvalidRequest, "%v", err)
		} else if _, typed := errors.AsType[*wire.Error](err); err != nil && !typed {
			err = wire.Errorf(wire.CodeStorageError, "%v", err)
		}
		done(cmd, err)
	}
	switch {
	case t.Store == nil:
		fail(ErrNoStore)
	case !wire.ValidName(req.Name):
		fail(wire.Errorf(wire.CodeInvalidName, "%.60q cannot name a topic", req.Name))
	case !t.admin.Submit(plan, func() { fail(errPanic) }):
		fail(errBusy)
	}
}

func (t *Tier) planRestore(req *wire.RestoreTopicRequest) (cmd coord.RestoreTopic, err error) {
	objects, err := t.findHeads(req.Name, req.Source)
	if err != nil {
		return cmd, err
	}
	var newest head
	pointers := map[int]pointer{}
	for _, n := range slices.Sorted(maps.Keys(objects)) {
		if err := t.claimSource(req.Name, objects[n].Key); err != nil {
			return cmd, err
		}
		h, err := t.getHead(objects[n])
		if err == nil {
			err = t.checkKeys(h.manifest)
		}
		if err == nil {
			h.pointer, err = t.abortOpen(h.pointer, int32(n))
		}
		if err != nil {
			return cmd, err
		}
		if pointers[n] = h.pointer; h.version >= newest.version {
			newest = h
		}
	}
	if slices.Contains(newest.settings, loginsRequired) && !auth.Required(t.Image()) {
		return cmd, wire.Errorf(wire.CodeInvalidRequest, "topic %s is of a cluster that requires logins, and this cluster does not; "+
			"set auth on every broker and finish any upgrade first, and see `teralog cluster logins`", req.Name)
	}
	cmd = coord.RestoreTopic{Table: table, Topic: coord.CreateTopic{Request: req.Request, Name: req.Name,
		Partitions: int32(newest.partitions), Replication: req.Replication}}
	for n := range newest.partitions {
		p, ok := pointers[n]
		if !ok { // a leader writes a head before anything else, so this is not an empty partition
			return cmd, wire.Errorf(wire.CodeCorrupt, "the object store has no head for partition %d of topic %s", n, req.Name)
		}
		p.topic, p.epoch = req.Name, wire.NoEpoch
		cmd.Values = append(cmd.Values, p.encode())
	}
	cmd.Topic.Settings, err = restoredSettings(newest.settings, req.Settings)
	return cmd, err
}

// checkKeys fails unless this broker may read every object that a manifest refers to.
func (t *Tier) checkKeys(list ref) error {
	n, err := t.getNode(list)
	if unreadable(err) {
		return nil // reads report the damage
	}
	for i := 0; err == nil && i < len(n.children); i++ {
		if child := n.children[i]; child.kind == kindList {
			err = t.checkKeys(child)
		} else {
			err = t.Keys.Check(child.key)
		}
	}
	return err
}

// claimSource keeps this cluster's old voters from the partition of a head. Their topic is
// restored here if the recovered metadata has missed its creation.
func (t *Tier) claimSource(name, headKey string) error {
	if t.RecoveredAt == 0 || !strings.HasPrefix(headKey, topicPrefix(name)+t.Cluster.String()) {
		return nil
	}
	return objstore.Fence{Store: t.Store, Key: t.Keys.Current(), Prefix: path.Dir(headKey) + "/", Generation: t.RecoveredAt}.Claim(t.ctx)
}

// restoredSettings merges the settings, less those that describe the old cluster.
func restoredSettings(stored, given []wire.Setting) ([]wire.Setting, error) {
	given = coord.CanonicalSettings(given)
	if slices.ContainsFunc(given, func(s wire.Setting) bool { return kafkaconfig.NativeKey(s.Key) == "tier" && s.Value != "on" }) {
		return nil, wire.Errorf(wire.CodeInvalidSetting, "a restored topic keeps tier=on")
	}
	stored = slices.DeleteFunc(stored, func(s wire.Setting) bool {
		return s.Key == "min.insync.replicas" || s.Key == "pool" || s.Key == "leader.rack" || s.Key == "mirror.role" || s.Key == coord.KeyBacklogQueues ||
			s == loginsRequired || slices.ContainsFunc(given, func(g wire.Setting) bool { return kafkaconfig.NativeKey(g.Key) == s.Key })
	})
	return append(stored, given...), nil
}

// owns reports whether a source is a topic of this cluster, possibly a deleted one.
// The cluster id does not tell: a cluster rebuilt with the same peers has the same.
func (t *Tier) owns(source string) bool {
	topic, ok := strings.CutPrefix(source, t.Cluster.String()+"-")
	for range t.Image().Items(table, topic+"-") {
		return ok
	}
	return false
}

// findHeads returns the newest head of each partition of the one matching source.
func (t *Tier) findHeads(name, source string) (map[int]objstore.Object, error) {
	found := map[string]map[int]objstore.Object{}
	for o, err := range t.Store.List(t.ctx, topicPrefix(name)) {
		if err != nil {
			return nil, err
		}
		parts := strings.Split(strings.TrimPrefix(o.Key, topicPrefix(name)), "/")
		if len(parts) != 3 || !hasSuffix(o.Key, headSuffix) || !strings.HasPrefix(parts[0], source) || t.owns(parts[0]) {
			continue
		}
		if n, err := strconv.Atoi(parts[1]); err == nil && o.Key > found[parts[0]][n].Key {
			if found[parts[0]] == nil {
				found[parts[0]] = map[int]objstore.Object{}
			}
			if objstore.KeyOf(found[parts[0]][n].Key) != 0 && objstore.KeyOf(o.Key) == 0 {
				return nil, wire.Errorf(wire.CodeCorrupt, "%v", errPlainHead(o.Key))
			}
			found[parts[0]][n] = o
		}
	}
	switch sources := slices.Sorted(maps.Keys(found)); {
	case len(sources) == 1:
		return found[sources[0]], nil
	case t.Image().Topic(name) != nil:
		return nil, wire.Errorf(wire.CodeTopicExists, "topic %s exists", name)
	case len(sources) == 0:
		return nil, wire.Errorf(wire.CodeInvalidRequest, "the object store has no topic %s of another cluster; check the name, --source and the brokers' tier-url", name)
	default:
		return nil, wire.Errorf(wire.CodeInvalidRequest, "the object store has several topics named %s; choose one with --source: %s", name, strings.Join(sources, ", "))
	}
}
