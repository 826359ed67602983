package coordinators

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/wire"
)

// delayTopics implements delay.Topics from the metadata.
type delayTopics struct {
	node        *node.Node
	admission   *admission.Controller
	coordinator *delay.Coordinator
	refresh     *work.Task // runs findRoutes

	// These belong to refresh.
	sources changes.Selection
	seen    *coord.Image
	names   map[string]bool // of the topics that the sources feed

	untold   atomic.Bool                                  // a shard has yet to hear of a change
	routes   atomic.Pointer[map[int32][]delay.Route]      // by shard
	claimed  atomic.Pointer[map[int32][]wire.PartitionID] // likewise
	creating syncmap.Map                                  // names of the topics being created or grown
	failures syncmap.Map                                  // name to why the last such attempt failed
}

var errRouteEnded = errors.New("the topic no longer has this target")

// delayTarget returns the topic that partition n of a delay topic feeds.
func delayTarget(image *coord.Image, t *coord.Topic, n int) (*coord.Topic, error) {
	switch target := image.Topic(t.Config.DelayTarget); {
	case target == nil || target.Trashed():
		return nil, fmt.Errorf("its target %s does not exist", t.Config.DelayTarget)
	case n >= len(target.States):
		return nil, fmt.Errorf("its target %s has only %d partitions", target.Name, len(target.States))
	case target.Config.DelayTarget != "":
		return nil, fmt.Errorf("its target %s is a delay topic", target.Name)
	default:
		return target, nil
	}
}

// delayPartitions yields the partitions of the delay topics among topics.
func delayPartitions(topics iter.Seq[*coord.Topic]) iter.Seq2[*coord.Topic, int] {
	return func(yield func(*coord.Topic, int) bool) {
		for t := range topics {
			for n := 0; t.Config.DelayTarget != "" && !t.Trashed() && n < len(t.States); n++ {
				if !yield(t, n) {
					return
				}
			}
		}
	}
}

// TopicEnds returns the stable ends of the delay topics' partitions that this broker leads,
// except for empty ones and those without a target.
func (d *Delays) TopicEnds() (map[wire.PartitionID]wire.Offset, error) {
	image, ends := d.node.Image(), map[wire.PartitionID]wire.Offset{}
	for t, n := range delayPartitions(image.AllTopics()) {
		if _, err := delayTarget(image, t, n); err != nil || t.States[n].Leader != d.node.ID() {
			continue
		}
		p, err := d.node.Leader(wire.PartitionID{Topic: t.ID, Partition: int32(n)})
		if err != nil {
			return nil, err
		}
		if v := p.View(); v.Committed < v.EpochStart {
			return nil, wire.Errorf(wire.CodeBusy, "the new leader of %s/%d does not know its end yet", t.Name, n)
		} else if v.Stable > v.Start {
			ends[p.ID()] = v.Stable
		}
	}
	return ends, nil
}

// DelayRoutes lists the routes of all delay topics.
func DelayRoutes(image *coord.Image) []delay.Route { return RoutesOf(image, image.AllTopics()) }

func targetOrSelf(image *coord.Image, id wire.TopicID) wire.TopicID {
	if t := image.TopicByID(id); t != nil && t.Config.DelayTarget != "" {
		if target := image.Topic(t.Config.DelayTarget); target != nil {
			return target.ID
		}
	}
	return id
}

// RoutesOf lists the routes of the delay topics among some topics.
func RoutesOf(image *coord.Image, topics iter.Seq[*coord.Topic]) (routes []delay.Route) {
	for t, n := range delayPartitions(topics) {
		if target, err := delayTarget(image, t, n); err == nil {
			routes = append(routes, delay.Route{Source: wire.PartitionID{Topic: t.ID, Partition: int32(n)}, Target: target.ID})
		}
	}
	return routes
}

// follow reports whether the changes up to image concern the routes, their leaders or their claims.
func (d *delayTopics) follow(image *coord.Image) (concerned bool) {
	old := d.seen
	d.seen = image
	involved := func(t *coord.Topic) bool {
		return t != nil && (t.Config.DelayTarget != "" || t.ID == coord.DelaysTopic || d.names[t.Name] || strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix))
	}
	for before, after := range image.TopicChanges(old) {
		concerned = concerned || involved(before) || involved(after)
		if before != nil && image.Partition(wire.PartitionID{Topic: before.ID, Partition: int32(max(len(before.States)-1, 0))}) == nil {
			d.coordinator.TopicsDeleted()
		}
	}
	return concerned || old == nil || old.Level() != image.Level() || old.TableVersion(delay.ClaimTable) != image.TableVersion(delay.ClaimTable)
}

func (d *delayTopics) findRoutes() {
	image, routes := d.node.Image(), map[int32][]delay.Route{}
	sources := d.sources.Update(image, func(t *coord.Topic) bool { return t.Config.DelayTarget != "" })
	if untold := d.untold.Swap(false); !d.follow(image) && !untold {
		return
	}
	d.names = map[string]bool{}
	for _, t := range sources {
		d.names[t.Config.DelayTarget] = true
	}
	for _, r := range RoutesOf(image, slices.Values(sources)) {
		shard := d.coordinator.Shard(r.TargetPartition())
		routes[shard] = append(routes[shard], r)
	}
	claimed := map[int32][]wire.PartitionID{}
	for c := range delay.Claims(image) {
		shard := d.coordinator.Shard(c.TargetPartition())
		claimed[shard] = append(claimed[shard], c.Source)
		if routes[shard] == nil {
			routes[shard] = []delay.Route{} // it is told below
		}
	}
	d.routes.Store(&routes)
	d.claimed.Store(&claimed)
	again := func() {
		d.untold.Store(true)
		d.refresh.WakeAt(d.node.Now().Mono + time.Second)
	}
	for _, shard := range slices.Sorted(maps.Keys(routes)) {
		if shard < 0 {
			Locator{d.node}.Topic(wire.DelayCoordinator, true, func(*coord.Topic, error) { again() })
			continue
		}
		d.coordinator.RoutesChanged(shard, func(err error) {
			if err != nil && wire.CodeOf(err) != wire.CodeNotCoordinator {
				again()
			}
		})
	}
}

func (d *delayTopics) Routes(shard int32) []delay.Route {
	if all := d.routes.Load(); all != nil {
		return (*all)[shard]
	}
	return nil
}

func (d *delayTopics) Claimed(shard int32) []wire.PartitionID {
	if all := d.claimed.Load(); all != nil {
		return (*all)[shard]
	}
	return nil
}

func (d *delayTopics) Image() *coord.Image { return d.node.Image() }

func (d *delayTopics) Put(ops []coord.Op, done func(error)) {
	d.node.Submit(coord.Put{Ops: ops}, func(_ coord.Result, err error) { done(err) })
}

func (d *delayTopics) Current(r delay.Route) bool { return d.target(r) != nil }

func (d *delayTopics) Replicas(r delay.Route) (inSync, assigned int) {
	if p := d.node.Image().Partition(r.Source); p != nil && d.Current(r) {
		return len(p.ISR), len(p.Replicas)
	}
	return 0, 0
}

// target returns the target of r, or nil if the route has ended.
func (d *delayTopics) target(r delay.Route) *coord.Topic {
	image := d.node.Image()
	t := image.TopicByID(r.Source.Topic)
	if t == nil || t.Trashed() {
		return nil
	}
	target, err := delayTarget(image, t, int(r.Source.Partition))
	if err != nil || target.ID != r.Target {
		return nil
	}
	return target
}

func (d *delayTopics) Admit(r delay.Route) (maxBatchBytes int, w delay.Writer, err error) {
	source, target := d.node.Image().TopicByID(r.Source.Topic), d.target(r)
	if source == nil || target == nil {
		return 0, w, errRouteEnded
	}
	if p := d.node.Set().Replica(wire.PartitionID{Topic: coord.DelaysTopic, Partition: d.coordinator.Shard(r.TargetPartition())}); p != nil {
		err = d.admission.CheckDisk(p.Dir(), admission.Refuse)
	}
	return int(target.Config.MaxBatchBytes), delay.Writer{User: source.Config.Owner, Via: source.Name}, err
}

func (d *delayTopics) Invalid(r delay.Route) (id wire.PartitionID, _ error) {
	image := d.node.Image()
	t := image.TopicByID(r.Source.Topic)
	if t == nil {
		return id, errRouteEnded
	}
	name, partitions := t.Name+coord.InvalidDelaysSuffix, int32(len(t.States))
	switch invalid := image.Topic(name); {
	case invalid == nil:
		create := coord.CreateTopic{Name: name, Partitions: partitions, Settings: invalidSettings(t)}
		if !image.GrowsReplicas(t) {
			create.Replication = int16(t.Replication())
		}
		return id, d.prepare(name, create)
	case int(r.Source.Partition) >= len(invalid.States):
		return id, d.prepare(name, coord.AddPartitions{ID: invalid.ID, Total: partitions})
	default:
		return wire.PartitionID{Topic: invalid.ID, Partition: r.Source.Partition}, nil
	}
}

// invalidSettings returns the settings of the topic for t's undeliverable records. It holds
// their only copy, so no default of the cluster may delete them.
func invalidSettings(t *coord.Topic) []wire.Setting {
	settings := []wire.Setting{{Key: "cleanup.policy", Value: "delete"}, {Key: "retention.age", Value: "none"}, {Key: "retention.bytes", Value: "none"}}
	for _, s := range t.Config.Settings() { // t.Settings may have them under Kafka's names
		switch s.Key {
		case "audit", "flush", "max.batch.bytes", "owner", "pool", "segment.bytes":
			settings = append(settings, s)
		case "audit.flush":
			if t.Config.AuditAhead {
				settings = append(settings, s)
			}
		case coord.KeyMinRacks:
			if slices.Contains(t.Settings, s) { // a copy of the default would not be lowered with it
				settings = append(settings, s)
			}
		}
	}
	return settings
}

// prepare submits a command for a topic unless one is in flight, and says what to wait for.
func (d *delayTopics) prepare(name string, cmd coord.Command) error {
	last, failed := d.failures.LoadAndDelete(name)
	if _, busy := d.creating.LoadOrStore(name, true); !busy {
		d.node.Submit(cmd, func(_ coord.Result, err error) {
			if d.creating.Delete(name); err != nil && wire.CodeOf(err) != wire.CodeTopicExists {
				d.failures.Store(name, err)
			}
		})
	}
	if failed {
		return fmt.Errorf("create %s: %w", name, last.(error))
	}
	return fmt.Errorf("%s is being created", name)
}

// refuseSchedule keeps a second shard from releasing into a topic of undeliverable records.
func refuseSchedule(image *coord.Image, t *coord.Topic) error {
	if name, ok := strings.CutSuffix(t.Name, coord.InvalidDelaysSuffix); ok {
		if source := image.Topic(name); source != nil && source.Config.DelayTarget != "" {
			return wire.Errorf(wire.CodeInvalidRequest, "%s holds the undeliverable records of %s and takes no delayed ones", t.Name, name)
		}
	}
	return nil
}

func (d *delayTopics) health(r *health.Report) {
	image := d.node.Image()
	report := func(t *coord.Topic, n int, why error) {
		r.Blocked(why, "delay_topic_blocked", fmt.Sprintf("records stay in the delay topic %s/%d: %v", t.Name, n, why), "teralog topic describe "+health.Quote(t.Name))
	}
	for t, n := range delayPartitions(image.AllTopics()) {
		d.reportUndeliverable(r, image.Topic(t.Name+coord.InvalidDelaysSuffix), n)
		switch target, err := delayTarget(image, t, n); {
		case t.States[n].Leader != r.Node:
		case err != nil:
			report(t, n, wire.Errorf(wire.CodeInvalidSetting, "%v", err))
		case n == 0 && t.Config.Mirror == coord.MirrorSealed && target.Config.Mirror == coord.MirrorNone:
			r.Warning("delay_topic_sealed", fmt.Sprintf("the delay topic %s is sealed and refuses writes, although its target %s is open", t.Name, target.Name),
				"teralog topic alter "+health.Quote(t.Name)+" -c mirror.role=none")
		case n == 0 && len(target.States) > len(t.States):
			r.Warning("delay_topic_partitions", fmt.Sprintf("the delay topic %s has %d partitions and %s has %d, so a key's delayed and direct records can be in different partitions",
				t.Name, len(t.States), target.Name, len(target.States)), "teralog topic describe "+health.Quote(t.Name))
		}
	}
	_, blocked := d.coordinator.Intake()
	for _, b := range blocked {
		if t := image.TopicByID(b.Source.Topic); t != nil {
			report(t, int(b.Source.Partition), b.Why)
		}
	}
}

// reportUndeliverable warns of the records in partition n of t, which may be nil, if this broker leads it.
func (d *delayTopics) reportUndeliverable(r *health.Report, t *coord.Topic, n int) {
	if t == nil {
		return
	}
	p, err := d.node.Leader(wire.PartitionID{Topic: t.ID, Partition: int32(n)})
	if err != nil {
		return
	}
	if v := p.View(); v.Committed > v.Start {
		cause := fmt.Sprintf("%s/%d holds undeliverable records at offsets %d to %d; trim them once they are dealt with",
			t.Name, n, v.Start, v.Committed-1)
		r.Warning("delays_undeliverable", cause, "teralog consume --until-end -o jsonl "+health.Quote(t.Name))
	}
}
