package export

import (
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// MaxHolds bounds the mirrors that hold one topic.
const MaxHolds = 32

// ServeHold stores how far another cluster's mirror has copied a compacted topic.
func (s *Source) ServeHold(req *wire.MirrorHoldRequest, done func(error)) {
	s.Request(done, func(co *task.Coro) error {
		image := s.Image()
		op := coord.Op{Table: meta.HoldsTable, Key: meta.TopicPrefix(req.Topic) + req.Mirror, Value: meta.AppendOffsets(nil, req.Offsets), Delete: len(req.Offsets) == 0}
		old, held := image.Get(meta.HoldsTable, op.Key)
		if err := checkHolder(req.Mirror); err != nil {
			return err
		}
		switch t := image.TopicByID(req.Topic); {
		case slices.Equal(old.Value, op.Value), !op.Delete && (t == nil || t.Internal()):
			return nil
		case !held && len(slices.Collect(image.Items(meta.HoldsTable, meta.TopicPrefix(req.Topic)))) >= MaxHolds:
			return tooManyMirrors(t)
		default:
			return s.Commit(co, s.Submit, coord.Put{Ops: []coord.Op{op}})
		}
	})
}

func checkHolder(mirror string) error {
	if name, cluster, _ := strings.Cut(mirror, "@"); !wire.ValidName(name) || !wire.ValidName(cluster) {
		return wire.Errorf(wire.CodeInvalidName, "%.60q is not of the form mirror@cluster", mirror)
	}
	return nil
}

func tooManyMirrors(t *coord.Topic) error {
	return host.Invalid("%d mirrors copy %s already; remove unused ones with `teralog mirror delete`", MaxHolds, t.Name)
}

// Held returns the offset from which mirrors still need a partition's tombstones
// and transaction markers.
func (s *Source) Held(id wire.PartitionID) wire.Offset {
	held := wire.Offset(math.MaxInt64)
	for item := range s.Image().Items(meta.HoldsTable, meta.TopicPrefix(id.Topic)) {
		offsets := meta.ReadOffsets(wire.NewReader(item.Value))
		if int(id.Partition) >= len(offsets) {
			return 0
		}
		held = min(held, max(offsets[id.Partition], 0))
	}
	return held
}

// RemoteMirrors describes the holds of one mirror, or without a name of all.
func RemoteMirrors(image *coord.Image, name string) (all []wire.MirrorStatus) {
	for item := range image.Items(meta.HoldsTable, "") {
		id, holder := meta.SplitKey(item.Key)
		t := image.TopicByID(id)
		if t == nil || name != "" && name != holder {
			continue
		}
		i := slices.IndexFunc(all, func(m wire.MirrorStatus) bool { return m.Spec.Name == holder })
		if i < 0 {
			i, all = len(all), append(all, wire.MirrorStatus{Spec: wire.MirrorSpec{Name: holder}, State: wire.MirrorRemote})
		}
		all[i].Spec.Topics = append(all[i].Spec.Topics, t.Name)
		for n, offset := range meta.ReadOffsets(wire.NewReader(item.Value)) {
			p := meta.Link{Topic: t, Source: id}.UnknownProgress(n)
			p.End = offset
			all[i].Partitions = append(all[i].Partitions, p)
		}
	}
	return all
}

// DropHolds forgets a remote mirror, whose name is of the form mirror@cluster.
func (s *Source) DropHolds(co *task.Coro, image *coord.Image, name string, submit host.Submit) error {
	ops := s.followersIn(image).forgetOps(name)
	for item := range image.Items(meta.HoldsTable, "") {
		if _, holder := meta.SplitKey(item.Key); holder == name {
			ops = append(ops, coord.Op{Table: meta.HoldsTable, Key: item.Key, Delete: true})
		}
	}
	if len(ops) == 0 {
		return host.UnknownMirror(name)
	}
	return s.PutAll(co, submit, ops)
}
