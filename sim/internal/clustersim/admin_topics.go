package clustersim

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

const adminPartitions = 2

func (a *admin) create(site *cluster, name string) bool {
	k, target := kindOf(name), site.image.Topic(targetTopic)
	if site.image.AnyTopic(name) != nil || k.madeByBrokers() || name == delayTopic && target == nil {
		return false
	}
	settings, partitions := slices.Clone(k.settings), int32(adminPartitions)
	if a.plan.trash {
		settings = append(settings, "trash.period=3d")
	}
	if a.plan.erasing && (name == plainTopic || name == tieredTopic) {
		settings = append(settings, "compression.type=zstd")
	}
	if name == delayTopic {
		partitions = int32(len(target.States))
	}
	site.await("a topic is being created", func(done func()) {
		site.createTopic(name, partitions, settings, func(wire.TopicID) { done() })
	})
	a.disturbed[name] = a.disturbed[name] || site == a.standby
	return true
}

// alter takes each setting as "key=value".
func (a *admin) alter(site *cluster, name string, settings ...string) bool {
	req := &wire.AlterTopicRequest{Request: a.active.newID(), Name: name}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		req.Set = append(req.Set, wire.Setting{Key: key, Value: value})
	}
	return site.image.Topic(name) != nil && a.command(site, req)
}

func (a *admin) alterAny(site *cluster, name string) bool {
	settings := []string{"flush=sync", "retention.age=3650d", "segment.bytes=8192", "protected=true", "protected=false", "trash.period=3d", "min.insync.replicas=2"}
	return a.alter(site, name, settings[a.Rand("admin").IntN(len(settings))])
}

func (a *admin) toggleSeal(site *cluster, name string) bool {
	return site == a.active && a.setSealed(name, !a.sealed[name])
}

func (a *admin) setSealed(name string, sealed bool) bool {
	role := "none"
	if sealed {
		role = "sealed"
	}
	if !a.alter(a.active, name, coord.KeyMirrorRole+"="+role) {
		return false
	}
	a.sealed[name] = sealed
	return true
}

func (a *admin) toggleHold(site *cluster, name string) bool {
	if t := site.image.Topic(name); t != nil && t.Config.Held() {
		return a.alter(site, name, "hold=off")
	}
	return a.alter(site, name, "hold=on")
}

func (a *admin) deleteForGood(site *cluster, name string) bool {
	return a.delete(site, name, false)
}

func (a *admin) deleteToTrash(site *cluster, name string) bool {
	return a.delete(site, name, true)
}

func (a *admin) delete(site *cluster, name string, toTrash bool) bool {
	t, setting := site.image.Topic(name), "trash.period=none"
	if t == nil {
		return false
	}
	if toTrash {
		setting = "trash.period=3d"
	}
	if toTrash != (t.Config.TrashPeriod > 0) && a.alter(site, name, setting) && name == delayTopic {
		a.pass(2 * time.Second) // any change of a delay topic interrupts its batches
	}
	return a.removing(site, func() bool {
		return a.command(site, &wire.DeleteTopicRequest{Request: site.newID(), ID: t.ID})
	})
}

// removing runs a command that may delete topics, and enters the effects in the ledger.
func (a *admin) removing(site *cluster, command func() bool) bool {
	before, began, routeWorks := site.image, a.Now.Mono, a.clients.routeWorks()
	ok := command()
	for _, k := range topicKinds {
		old := before.AnyTopic(k.name)
		if old == nil {
			continue
		}
		now := site.image.TopicByID(old.ID)
		if now != nil && now.Trashed() == old.Trashed() {
			continue
		}
		a.disturbed[k.name] = true
		if site != a.active {
			continue
		}
		if k.name == delayTopic && !old.Trashed() && routeWorks {
			a.ledger.noteTaken(began)
		}
		if !old.Trashed() {
			a.ledger.trash(k.name)
		}
		if now == nil {
			a.ledger.purge(k.name)
			delete(a.sealed, k.name)
		}
	}
	return ok
}

func inTrash(image *coord.Image, name string) bool {
	t := image.AnyTopic(name)
	return t != nil && t.Trashed()
}

func (a *admin) undelete(site *cluster, name string) bool {
	if !inTrash(site.image, name) || !a.command(site, &wire.AlterTopicRequest{Request: site.newID(), Action: wire.TopicUndelete, Name: name}) {
		return false
	}
	if site == a.active {
		a.ledger.undelete(name)
	}
	return true
}

func (a *admin) purge(site *cluster, name string) bool {
	return inTrash(site.image, name) && a.removing(site, func() bool {
		return a.command(site, &wire.AlterTopicRequest{Request: site.newID(), Action: wire.TopicPurge, Name: name})
	})
}

// bringBack undeletes a topic, or else creates it again.
func (a *admin) bringBack(name string) bool {
	return a.undelete(a.active, name) || a.create(a.active, name)
}

func (a *admin) addPartition(site *cluster, name string) bool {
	t := site.image.Topic(name)
	if t == nil || !a.grow(site, name, len(t.States)+1) {
		return false
	}
	a.disturbed[name] = a.disturbed[name] || site == a.standby
	return true
}

func (a *admin) grow(site *cluster, name string, partitions int) bool {
	return a.command(site, &wire.AlterTopicRequest{Request: site.newID(), Action: wire.TopicAddPartitions, Name: name, Partitions: int32(partitions)})
}

// trim deletes some or all records of one partition.
func (a *admin) trim(site *cluster, name string) bool {
	t := site.image.Topic(name)
	if t == nil {
		return false
	}
	id := wire.PartitionID{Topic: t.ID, Partition: a.Rand("admin").Int32N(int32(len(t.States)))}
	start, end := site.newClient().bounds(id)
	return end > start && a.trimBefore(site, name, id, end-wire.Offset(a.Rand("admin").Int64N(int64(end-start+1)/2)))
}

func (a *admin) trimBefore(site *cluster, name string, id wire.PartitionID, before wire.Offset) bool {
	ok := a.accepted(site.newClient().askLeader(id, &wire.TrimRequest{Topic: id.Topic, Partition: id.Partition, Before: before}, new(wire.TrimResponse)))
	if ok || a.Now.Mono < a.faultsEnd { // an earlier attempt may yet arrive
		a.ledger.trim(name, id.Partition, before, a.Now.Wall)
		a.disturbed[name] = true
	}
	return ok
}

// prune applies the site's own export, less one topic. Only a topic that the plan names may go.
func (a *admin) prune(site *cluster, name string) bool {
	if site.image.Topic(name) == nil {
		return false
	}
	req := manageapi.FileRequest{Only: []string{"topics"}, Prune: true}
	text, err := askManage[string](site.newClient(), manageapi.Export, req)
	site.expect(err)
	section := regexp.MustCompile(`(?m)^\[topic ` + regexp.QuoteMeta(name) + `\]\n(.+\n)*`)
	req.Text = section.ReplaceAll([]byte(text), nil)
	before := site.image
	plan, err := askManage[manageapi.FileResult](site.newClient(), manageapi.Plan, req)
	if !a.accepted(err) {
		return false
	}
	ok := a.removing(site, func() bool {
		for result := plan; result.Remaining > 0 && err == nil && a.Violation == ""; {
			req.Approved = result.Approved
			result, err = askManage[manageapi.FileResult](site.newClient(), manageapi.Apply, req)
		}
		return a.accepted(err)
	})
	for _, t := range before.Topics() {
		named := slices.ContainsFunc(plan.Changes, func(c manageapi.Change) bool { return c.Action == "delete" && c.Name == t.Name })
		if site.image.Topic(t.Name) == nil && (!named || t.Name != name) {
			a.Violate("a prune that should delete at most %s has deleted %s; its plan was %v", name, t.Name, plan.Changes)
		}
	}
	return ok
}

func (a *admin) configureQueue() {
	order := "key"
	if a.plan.strict {
		order = "strict"
	}
	_, err := askManage[struct{}](a.active.newClient(), manageapi.AlterGroup, manageapi.AlterGroupRequest{Request: a.active.newID(), Group: queueGroup, Set: []manageapi.GroupSetting{
		{Name: "share.order", Value: order}, {Name: "share.auto.offset.reset", Value: "earliest"}, {Name: "share.delivery.count.limit", Value: "0"},
		{Name: "share.record.lock.duration.ms", Value: "2000"}, {Name: "share.heartbeat.interval.ms", Value: "400"}, {Name: "share.session.timeout.ms", Value: "3000"},
	}})
	a.active.expect(err)
}

// redrive delivers the dead letters again.
func (a *admin) redrive(site *cluster, name string) bool {
	if site != a.active || name != letterTopic || site.image.Topic(queueTopic) == nil ||
		!a.command(site, &wire.PrepareHandlerRequest{Group: queueGroup, Topic: queueTopic}) {
		return false
	}
	letters := a.discardLetters()
	for _, e := range letters {
		a.clients.redrive(e)
	}
	return len(letters) > 0
}
