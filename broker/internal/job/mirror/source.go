package mirror

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// maxHolds bounds the mirrors that hold one topic.
const maxHolds = 32

// A Source answers for a cluster which is, or was, being mirrored. Its methods are safe for concurrent use and do not block.
type Source struct {
	*host
	entryServer
	served sourceSessions
}

// newSource returns one without sessions.
func newSource(h *host) *Source {
	s := &Source{host: h, entryServer: entryServer{h}}
	s.served = sourceSessions{s: h, expiry: h.serial.NewTask(s.served.expire), byKey: map[sessionKey]*sourceSession{}}
	return s
}

// ServeFetch answers another cluster's mirror, under the access rules and quotas
// of a consumer.
func (s *Source) ServeFetch(who *admission.Caller, req *wire.MirrorFetchRequest, reply func(wire.Message, error)) {
	f := &dataplane.Fetch{Caller: who, Positions: req.Partitions, MinBytes: 1, MaxBytes: int64(req.MaxBytes),
		MaxWait: min(time.Duration(req.MaxWaitMillis)*time.Millisecond, fetchWait), Form: dataplane.Bytes}
	image := s.Image()
	resp := wire.MirrorFetchResponse{Session: s.served.attach(f, req, image), Index: image.Version()}
	if resp.Session == 0 && req.Sequence > 1 {
		f.MaxWait = 0 // the resting partitions are no longer watched
	}
	fail := func(err error) {
		f.Release()
		reply(nil, err)
	}
	respond := func() {
		resp.Woken, resp.Quota = f.Positions[len(req.Partitions):], f.QuotaMessage()
		for i := range f.Results {
			s.rereadStart(&f.Results[i])
			resp.Final = append(resp.Final, s.finalEnd(&f.Results[i]))
		}
		buf := resp.Pack(f.Results, req.Codec)
		defer buf.Release()
		f.Release()
		reply(&resp, nil)
	}
	f.Done = onSuccess(fail, func() {
		if !s.Data.CPU().Submit(respond, func() { fail(dataplane.ErrPanic) }) {
			fail(errBusy)
		}
	})
	s.Data.Fetch(f)
}

// rereadStart adds a trim that came after r was read, but before the session began to watch.
func (s *Source) rereadStart(r *wire.FetchResult) {
	if !r.CaughtUp(false) {
		return
	}
	v, _, err := s.Data.Reader(wire.PartitionID{Topic: r.Topic, Partition: r.Partition})
	if err == nil && v.Epoch == r.Epoch {
		r.LogStart = max(r.LogStart, min(v.Start, r.Committed))
	}
}

// finalEnd returns the end of a log that will not grow, or -1. Every later leader
// is elected after this image, and therefore knows that the topic is sealed.
func (s *Source) finalEnd(r *wire.FetchResult) wire.Offset {
	id := wire.PartitionID{Topic: r.Topic, Partition: r.Partition}
	if r.Code != wire.CodeOK {
		return -1
	}
	v, _, err := s.Data.Reader(id)
	if state := s.Image().Partition(id); err != nil || !v.Final() || state == nil || state.LeaderEpoch != v.Epoch {
		return -1
	}
	return v.End
}

func topicPrefix(topic wire.TopicID) string { return fmt.Sprint(uint64(topic), "/") }

// splitKey splits a key of a table whose keys begin with a topic id.
func splitKey(key string) (wire.TopicID, string) {
	first, rest, _ := strings.Cut(key, "/")
	id, _ := strconv.ParseUint(first, 10, 64) // 0 is no topic
	return wire.TopicID(id), rest
}

// ServeHold stores how far another cluster's mirror has copied a compacted topic.
func (s *Source) ServeHold(req *wire.MirrorHoldRequest, done func(error)) {
	s.request(done, func(co *task.Coro) error {
		image := s.Image()
		op := coord.Op{Table: holdsTable, Key: topicPrefix(req.Topic) + req.Mirror, Value: appendOffsets(nil, req.Offsets), Delete: len(req.Offsets) == 0}
		old, held := image.Get(holdsTable, op.Key)
		name, cluster, _ := strings.Cut(req.Mirror, "@")
		switch t := image.TopicByID(req.Topic); {
		case !wire.ValidName(name) || !wire.ValidName(cluster):
			return wire.Errorf(wire.CodeInvalidName, "%.60q is not of the form mirror@cluster", req.Mirror)
		case slices.Equal(old.Value, op.Value), !op.Delete && (t == nil || t.Internal()):
			return nil
		case !held && len(slices.Collect(image.Items(holdsTable, topicPrefix(req.Topic)))) >= maxHolds:
			return invalid("%d mirrors copy %s already; remove unused ones with `teralog mirror delete`", maxHolds, t.Name)
		default:
			return s.commit(co, s.Submit, coord.Put{Ops: []coord.Op{op}})
		}
	})
}

// Held returns the offset from which mirrors still need a partition's tombstones
// and transaction markers.
func (s *Source) Held(id wire.PartitionID) wire.Offset {
	held := wire.Offset(math.MaxInt64)
	for item := range s.Image().Items(holdsTable, topicPrefix(id.Topic)) {
		offsets := readOffsets(wire.NewReader(item.Value))
		if int(id.Partition) >= len(offsets) {
			return 0
		}
		held = min(held, max(offsets[id.Partition], 0))
	}
	return held
}

// remoteMirrors describes the holds of one mirror, or without a name of all.
func remoteMirrors(image *coord.Image, name string) (all []wire.MirrorStatus) {
	for item := range image.Items(holdsTable, "") {
		id, holder := splitKey(item.Key)
		t := image.TopicByID(id)
		if t == nil || name != "" && name != holder {
			continue
		}
		i := slices.IndexFunc(all, func(m wire.MirrorStatus) bool { return m.Spec.Name == holder })
		if i < 0 {
			i, all = len(all), append(all, wire.MirrorStatus{Spec: wire.MirrorSpec{Name: holder}, State: wire.MirrorRemote})
		}
		all[i].Spec.Topics = append(all[i].Spec.Topics, t.Name)
		for n, offset := range readOffsets(wire.NewReader(item.Value)) {
			p := link{topic: t, source: id}.unknownProgress(n)
			p.End = offset
			all[i].Partitions = append(all[i].Partitions, p)
		}
	}
	return all
}
