package mirror

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/mirrorcheck"
	"github.com/teralog/teralog/internal/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// A planner makes the report of a dry run.
type planner struct {
	r        *round
	report   mirrorcheck.Plan
	starts   offsetsByTopic
	sizes    map[wire.PartitionID]int64
	settings map[mirrorcheck.Note][]string // the topics that share a note

	largeBatches map[wire.TopicID]bool
}

func plan(s *Service, spec wire.MirrorSpec, done func(any, error)) {
	rec, _, err := altered(s.Image(), &wire.AlterMirrorRequest{Action: wire.MirrorCreate, Spec: spec})
	if err != nil {
		done(nil, err)
		return
	}
	p := &planner{r: &round{runner: newRunner(s, rec, nil), dryRun: true}, sizes: map[wire.PartitionID]int64{}, settings: map[mirrorcheck.Note][]string{},
		report: mirrorcheck.Plan{Topics: []mirrorcheck.Topic{}, Groups: []string{}, ACLs: []string{}, Notes: []mirrorcheck.Note{}}}
	p.largeBatches = map[wire.TopicID]bool{}
	steps := []func(func(error)){p.r.listSource, p.measure, p.inspectTopics, p.checkCapacity, p.listGroups}
	if rec.FromKafka() {
		steps = append(steps, p.sampleTopics, p.inspectBrokers, p.inspectCluster, p.listACLs)
	}
	chain(func(err error) {
		if p.r.close(); err != nil {
			done(nil, invalid("%v", err))
			return
		}
		done(p.finish(), nil)
	}, steps...)
}

func (p *planner) note(subject, format string, args ...any) {
	p.report.Notes = append(p.report.Notes, mirrorcheck.Note{Subject: subject, Text: fmt.Sprintf(format, args...)})
}

// blocker returns a callback that turns an error into a note.
func (p *planner) blocker(subject string, done func(error)) func(error) {
	return func(err error) {
		if err != nil {
			p.report.Notes = append(p.report.Notes, mirrorcheck.Note{Subject: subject, Text: err.Error(), Blocks: true})
		}
		done(nil)
	}
}

func (p *planner) measure(done func(error)) {
	source, topics := p.r.source, p.r.topics
	source.offsets(topics, wire.Earliest, false, done, func(starts offsetsByTopic) {
		source.offsets(topics, wire.Latest, false, done, func(ends offsetsByTopic) {
			for _, t := range topics {
				size := mirrorcheck.Topic{Name: t.Name, Partitions: len(t.Partitions)}
				for n, end := range ends[t.ID] {
					size.Offsets += int64(end - starts[t.ID][n])
				}
				p.report.Topics = append(p.report.Topics, size)
			}
			p.starts = starts
			done(nil)
		})
	})
}

func (p *planner) inspectTopics(done func(error)) {
	each(p.r.Service, p.r.topics, func(t wire.TopicMeta, done func(error)) {
		var resp wire.DescribeTopicsResponse
		done = p.blocker("topic "+t.Name, done)
		p.r.source.ask(&wire.DescribeTopicsRequest{Topics: []string{t.Name}}, &resp, onSuccess(done, func() {
			for _, d := range resp.Topics {
				p.describe(d)
			}
			p.r.syncTopic(t, done)
		}))
	}, done)
}

func (p *planner) describe(t wire.TopicDescription) {
	for _, part := range t.Partitions {
		if part.Code == wire.CodeOK {
			p.sizes[wire.PartitionID{Topic: t.ID, Partition: part.Partition}] = part.Bytes
		}
	}
	if isDelayTopic(t.Settings) {
		p.note("topic "+t.Name, "not copied: it is a delay topic")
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
func (p *planner) checkCapacity(done func(error)) {
	finish := p.r.then(p.blocker("all topics together", done))
	p.r.pool.Submit(func() {
		image := p.r.Image()
		for _, t := range p.r.topics {
			cmd := coord.CreateTopic{Name: t.Name, Partitions: int32(len(t.Partitions)), Replication: p.r.Replication}
			if next, err := image.Preview(cmd, p.r.Now()); err == nil {
				image = next
			} else if wire.CodeOf(err) == wire.CodeQuota { // inspectTopics has reported the others
				finish(err)
				return
			}
		}
		finish(nil)
	}, nil)
}

func (p *planner) listGroups(done func(error)) {
	groupMarks(p.r, p.blocker("groups", done), func(_ map[mark]wire.Offset, groups []sourceGroup) {
		for _, g := range groups {
			p.report.Groups = append(p.report.Groups, g.name)
		}
		done(nil)
	})
}

// maxSamples keeps a dry run within a request's time-out. Beyond it, a topic gets one sample.
const maxSamples = 1000

// sampleTopics converts the oldest batch of each partition, which shows a missing right
// or an old message format.
func (p *planner) sampleTopics(done func(error)) {
	perTopic := max(maxSamples/max(len(p.r.topics), 1), 1)
	each(p.r.Service, p.r.topics, func(t wire.TopicMeta, done func(error)) {
		var steps []func(func(error))
		for n, part := range t.Partitions[:min(len(t.Partitions), perTopic)] {
			steps = append(steps, func(done func(error)) {
				p.r.source.callKafka(route{p.r.source.addr(part.Leader), checkRoute}, func(conn *kafkasource.Conn) error {
					id := wire.PartitionID{Topic: t.ID, Partition: part.Partition}
					return tryCopy(conn, id, &mirrorcheck.Scan{Next: p.starts[t.ID][n]}, 1, 0)
				}, about(fmt.Sprint("partition ", n), done))
			})
		}
		chain(p.blocker("topic "+t.Name, done), steps...)
	}, done)
}

// inspectBrokers leaves out what a broker does not show.
func (p *planner) inspectBrokers(done func(error)) {
	total := 0
	each(p.r.Service, p.r.source.brokers, func(b wire.NodeAddr, done func(error)) {
		var sizes map[wire.PartitionID]int64
		var txns int
		var groups wire.ListGroupsResponse
		p.r.source.callKafka(route{b.Addr, adminRoute}, func(c *kafkasource.Conn) error {
			sizes, _ = c.Sizes()
			txns, _ = c.Transactions()
			return nil
		}, func(error) {
			for id, n := range sizes {
				p.sizes[id] = max(p.sizes[id], n)
			}
			total += txns
			p.r.source.call(b.Addr, &wire.ListGroupsRequest{}, &groups, func(error) {
				p.noteGroupKinds(groups.Groups)
				done(nil)
			})
		})
	}, func(error) {
		if total > 0 {
			p.note("transactional ids", "%d found, not copied: their producers start afresh here, and an open transaction holds up its partitions", total)
		}
		done(nil)
	})
}

func (p *planner) noteGroupKinds(groups []wire.GroupSummary) {
	for _, g := range groups {
		if (g.ProtocolType == "share" || g.ProtocolType == "streams") && p.r.matchesGroup(g.Name) {
			p.note(fmt.Sprintf("group %.200q", g.Name), "Teralog does not serve %s groups", g.ProtocolType)
		}
	}
}

func (p *planner) inspectCluster(done func(error)) {
	var u kafkasource.Usage
	p.r.source.askKafka(func(c *kafkasource.Conn) error { u = c.Usage(); return nil }, func(err error) {
		if u.ACLs > 0 && !p.r.ACLs {
			p.note("ACLs", "%d found, not copied without --acls", u.ACLs)
		}
		if u.Quotas > 0 {
			p.note("client quotas", "%d found, not copied; see `teralog quota set-client`", u.Quotas)
		}
		if u.Users > 0 {
			p.note("SCRAM users", "%d found, not copied; see `teralog user create`", u.Users)
		}
		done(err)
	})
}

func (p *planner) listACLs(done func(error)) {
	if !p.r.ACLs {
		done(nil)
		return
	}
	aclCopier{p.r}.read(p.blocker("--acls", done), func(rules []wire.ACL, notes []mirrorcheck.Note, unbound error) {
		for _, a := range rules {
			p.report.ACLs = append(p.report.ACLs, a.String())
		}
		if len(rules) > 0 && !p.r.Logins.Required {
			p.note("ACLs", "none applies until this cluster's brokers have the setting auth")
		}
		p.report.Notes = append(p.report.Notes, notes...)
		p.blocker("--acls", done)(unbound)
	})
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
		if !slices.ContainsFunc(p.r.topics, func(t wire.TopicMeta) bool { return matchesAny(p.r.Topics[i:i+1], t.Name) }) {
			p.note("pattern "+pattern, "it matches no topic that the mirror's user can see")
		}
	}
	slices.Sort(p.report.Groups)
	slices.Sort(p.report.ACLs)
	p.report.ACLs = slices.Compact(p.report.ACLs)
	slices.SortStableFunc(p.report.Notes, func(a, b mirrorcheck.Note) int { return cmp.Compare(a.Subject, b.Subject) })
	return &p.report
}
