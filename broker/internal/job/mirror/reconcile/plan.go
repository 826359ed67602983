package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/job/mirror/access"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/internal/rules/mirrorcheck"
	"github.com/teralog/teralog/wire"
)

// A planner makes the report of a dry run.
type planner struct {
	r        *round
	report   mirrorcheck.Plan
	starts   upstream.OffsetsByTopic
	sizes    map[wire.PartitionID]int64
	settings map[mirrorcheck.Note][]string // the topics that share a note

	largeBatches map[wire.TopicID]bool
}

// Plan is the dry run of a mirror's creation.
func Plan(co *task.Coro, s *host.Host, spec wire.MirrorSpec) (*mirrorcheck.Plan, error) {
	rec, _, err := meta.Altered(s.Image(), &wire.AlterMirrorRequest{Action: wire.MirrorCreate, Spec: spec}, s.Keys)
	if err != nil {
		return nil, err
	}
	p := &planner{r: newDryRun(s, rec), sizes: map[wire.PartitionID]int64{}, settings: map[mirrorcheck.Note][]string{},
		report: mirrorcheck.Plan{Topics: []mirrorcheck.Topic{}, Groups: []string{}, ACLs: []string{}, Notes: []mirrorcheck.Note{}}}
	p.largeBatches = map[wire.TopicID]bool{}
	defer p.r.Close()
	err = co.Steps(p.r.listSource, p.measure, p.inspectTopics, p.checkCapacity, p.listGroups)
	if err == nil && rec.FromKafka() {
		err = co.Steps(p.sampleTopics, p.inspectBrokers, p.inspectCluster, p.listACLs)
	} else if err == nil {
		p.blocker("logins", p.r.copier().CheckLogins(co))
		err = p.listACLs(co)
	}
	if err != nil {
		return nil, host.Invalid("%v", err)
	}
	return p.finish(), nil
}

func (p *planner) note(subject, format string, args ...any) {
	p.report.Notes = append(p.report.Notes, mirrorcheck.Note{Subject: subject, Text: fmt.Sprintf(format, args...)})
}

// blocker turns an error into a note. It returns nil, so that the dry run goes on.
func (p *planner) blocker(subject string, err error) error {
	if err != nil {
		p.report.Notes = append(p.report.Notes, mirrorcheck.Note{Subject: subject, Text: err.Error(), Blocks: true})
	}
	return nil
}

func (p *planner) measure(co *task.Coro) (err error) {
	if p.starts, err = p.r.Upstream.Offsets(co, p.r.topics, wire.Earliest, false); err != nil {
		return err
	}
	ends, err := p.r.Upstream.Offsets(co, p.r.topics, wire.Latest, false)
	if err != nil {
		return err
	}
	for _, t := range p.r.topics {
		size := mirrorcheck.Topic{Name: t.Name, Partitions: len(t.Partitions)}
		for n, end := range ends[t.ID] {
			size.Offsets += int64(end - p.starts[t.ID][n])
		}
		p.report.Topics = append(p.report.Topics, size)
	}
	return nil
}

func (p *planner) inspectTopics(co *task.Coro) error {
	return host.Each(co, p.r.topics, func(co *task.Coro, t wire.TopicMeta) error {
		var resp wire.DescribeTopicsResponse
		if err := p.r.Upstream.Ask(co, &wire.DescribeTopicsRequest{Topics: []string{t.Name}}, &resp); err != nil {
			return p.blocker("topic "+t.Name, err)
		}
		for _, d := range resp.Topics {
			p.describe(d)
		}
		return p.blocker("topic "+t.Name, p.r.syncTopic(co, t))
	})
}

func (p *planner) describe(t wire.TopicDescription) {
	for _, part := range t.Partitions {
		if part.Code == wire.CodeOK {
			p.sizes[wire.PartitionID{Topic: t.ID, Partition: part.Partition}] = part.Bytes
		}
	}
	if upstream.IsDelayTopic(t.Settings) {
		p.note("topic "+t.Name, "a delay topic: it is created without its records if its target is copied")
	}
	for _, kv := range t.Settings {
		if n, _ := strconv.Atoi(kv.Value); kv.Key == kafkaconfig.Prefix+"max.message.bytes" && p.r.FromKafka() {
			p.largeBatches[t.ID] = n+wire.HeaderSize-wire.KafkaHeaderSize > wire.MaxBatchBytes
		}
		if _, text := judgeSetting(kv, p.r.Tiered); text != "" && p.r.FromKafka() {
			n := mirrorcheck.Note{Subject: fmt.Sprintf("%.100s=%.60s", strings.TrimPrefix(kv.Key, kafkaconfig.Prefix), kv.Value), Text: text}
			p.settings[n] = append(p.settings[n], t.Name)
		}
	}
}

// checkCapacity creates the topics in a copy of the metadata, since they share its limits.
func (p *planner) checkCapacity(co *task.Coro) error {
	err := p.r.OnPool(co, func() error {
		image := p.r.Image()
		for _, t := range p.r.topics {
			cmd := coord.CreateTopic{Name: t.Name, Partitions: int32(len(t.Partitions)), Replication: p.r.Replication}
			if next, err := image.Preview(cmd, p.r.Now()); err == nil {
				image = next
			} else if wire.CodeOf(err) == wire.CodeQuota { // inspectTopics has reported the others
				return err
			}
		}
		return nil
	})
	return p.blocker("all topics together", err)
}

func (p *planner) listGroups(co *task.Coro) error {
	_, groups, err := p.r.groupMarks(co)
	for _, g := range groups {
		if g.unfit != nil {
			p.blocker("groups", g.unfit)
			continue
		}
		p.report.Groups = append(p.report.Groups, g.name)
	}
	return p.blocker("groups", err)
}

// maxSamples keeps a dry run within a request's time-out. Beyond it, a topic gets one sample.
const maxSamples = 1000

// sampleTopics converts the oldest batch of each partition, which shows a missing right
// or an old message format.
func (p *planner) sampleTopics(co *task.Coro) error {
	source, perTopic := p.r.Upstream, max(maxSamples/max(len(p.r.topics), 1), 1)
	return host.Each(co, p.r.topics, func(co *task.Coro, t wire.TopicMeta) error {
		for n, part := range t.Partitions[:min(len(t.Partitions), perTopic)] {
			err := source.CallKafka(co, upstream.Route{Addr: source.Addr(part.Leader), Number: upstream.CheckRoute}, func(c *kafkasource.Conn) error {
				id := wire.PartitionID{Topic: t.ID, Partition: part.Partition}
				return tryCopy(c, id, &mirrorcheck.Scan{Next: p.starts[t.ID][n]}, 1, 0)
			})
			if err != nil {
				return p.blocker("topic "+t.Name, fmt.Errorf("partition %d: %w", n, err))
			}
		}
		return nil
	})
}

// inspectBrokers leaves out what a broker does not show.
func (p *planner) inspectBrokers(co *task.Coro) error {
	total := 0
	err := host.Each(co, p.r.Upstream.Brokers, func(co *task.Coro, b wire.NodeAddr) error {
		var sizes map[wire.PartitionID]int64
		var txns int
		var groups wire.ListGroupsResponse
		p.r.Upstream.CallKafka(co, upstream.Route{Addr: b.Addr, Number: upstream.AdminRoute}, func(c *kafkasource.Conn) error {
			sizes, _ = c.Sizes()
			txns, _ = c.Transactions()
			return nil
		})
		for id, n := range sizes {
			p.sizes[id] = max(p.sizes[id], n)
		}
		total += txns
		p.r.Upstream.Call(co, b.Addr, &wire.ListGroupsRequest{}, &groups)
		p.noteGroupKinds(groups.Groups)
		return nil
	})
	if total > 0 {
		p.note("transactional ids", "%d found, not copied: their producers start afresh here, "+
			"and an open transaction holds up its partitions", total)
	}
	return err
}

func (p *planner) noteGroupKinds(groups []wire.GroupSummary) {
	for _, g := range groups {
		switch subject := fmt.Sprintf("group %.200q", g.Name); {
		case !p.r.MatchesGroup(g.Name):
		case g.ProtocolType == "streams":
			p.note(subject, "Teralog does not serve streams groups")
		case g.ProtocolType == "share":
			p.note(subject, "a share group's state is not copied from Kafka: let it drain and stop it, "+
				"and set its offsets after the promotion, or it skips its backlog")
		}
	}
}

func (p *planner) inspectCluster(co *task.Coro) error {
	var u kafkasource.Usage
	err := p.r.Upstream.AskKafka(co, func(c *kafkasource.Conn) error { u = c.Usage(); return nil })
	if u.ACLs > 0 && !p.r.ACLs {
		p.note("ACLs", "%d found, not copied without --acls", u.ACLs)
	}
	if u.Quotas > 0 {
		p.note("client quotas", "%d found, not copied; see `teralog quota set-client`", u.Quotas)
	}
	if u.Users > 0 {
		p.note("SCRAM users", "%d found, not copied; see `teralog user create`", u.Users)
	}
	return err
}

func (p *planner) listACLs(co *task.Coro) error {
	switch {
	case !p.r.ACLs:
		return nil
	case p.r.FromKafka():
		return p.blocker("--acls", access.KafkaCopier(p.r.copier()).Plan(co, p.r.topics, &p.report))
	}
	return p.blocker("--acls", p.r.copier().Plan(co, &p.report))
}

func (p *planner) finish() *mirrorcheck.Plan {
	for i, t := range p.r.topics {
		p.report.Topics[i].LargeBatches = p.largeBatches[t.ID]
		for n := range t.Partitions {
			size, known := p.sizes[wire.PartitionID{Topic: t.ID, Partition: int32(n)}]
			if p.report.Topics[i].Bytes += size; !known {
				p.report.Topics[i].Bytes = -1
				break
			}
		}
	}
	for n, topics := range p.settings {
		if slices.Sort(topics); len(topics) > 3 {
			topics = append(topics[:2], fmt.Sprint(len(topics)-2, " more"))
		}
		p.note(n.Subject+" on "+strings.Join(topics, ", "), "%s", n.Text)
	}
	for i, pattern := range p.r.Topics {
		if !slices.ContainsFunc(p.r.topics, func(t wire.TopicMeta) bool { return cut.MatchesTopic(p.r.Topics[i:i+1], t.Name) }) {
			p.note("pattern "+pattern, "it matches no topic that the mirror's user can see")
		}
	}
	slices.Sort(p.report.Groups)
	slices.Sort(p.report.ACLs)
	p.report.ACLs = slices.Compact(p.report.ACLs)
	slices.SortStableFunc(p.report.Notes, func(a, b mirrorcheck.Note) int { return cmp.Compare(a.Subject, b.Subject) })
	return &p.report
}

// CheckSource makes sure that the source answers and that each matching topic can
// be mirrored or, for a promotion, sealed. It notes the source's cluster id in rec.
func CheckSource(co *task.Coro, s *host.Host, rec *meta.Record) error {
	r := newDryRun(s, *rec)
	defer r.Close()
	deadline := s.Now().Mono + checkFor
	for ; ; co.Sleep(host.RetryDelay) {
		err := r.checkSource(co)
		if err == nil {
			rec.SourceCluster = r.Upstream.SourceCluster
			return nil
		}
		_, refused := errors.AsType[host.Refusal](err)
		mayPass := rec.State == wire.MirrorDraining && !refused && !errors.Is(err, wire.CodeDenied)
		if reached := len(r.Upstream.Brokers) > 0; mayPass && !reached {
			err = errors.Join(err, errors.New("if the source is gone, promote with --force"))
		} else if mayPass && s.Now().Mono < deadline {
			continue
		}
		return host.Invalid("%s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
}

// checkFor is how long the check before a promotion waits for a source that responds, but is electing leaders.
const checkFor = 10 * time.Second

func (r *round) checkSource(co *task.Coro) error {
	err := co.Steps(r.listSource, r.checkReplacement, r.syncTopics)
	if err == nil && r.State != wire.MirrorDraining { // a promotion must stay possible
		err = r.copier().CheckLogins(co)
	}
	if err == nil && r.FromKafka() {
		err = access.KafkaCopier(r.copier()).Sync(co)
	} else if err == nil && r.State == wire.MirrorDraining {
		err = co.Steps(r.checkDeleted, r.syncDelayTopics, r.sealSource)
	}
	if err == nil && !r.FromKafka() {
		err = r.copier().SyncAccess(co)
	}
	return err
}
