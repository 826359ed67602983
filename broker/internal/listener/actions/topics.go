package actions

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/topicchange"
	"github.com/teralog/teralog/wire"
)

// A topicBody describes a new topic or a change. Zero numbers are the default, or unchanged.
type topicBody struct {
	Topic      string            `json:"topic"`
	Partitions int32             `json:"partitions"`
	Replicas   int16             `json:"replicas"`
	Settings   map[string]scalar `json:"settings"`
	Unset      []string          `json:"unset"`
}

func decodeTopic(r *request) (body topicBody, settings []wire.Setting, _ error) {
	if err := r.decode(&body); err != nil {
		return body, nil, err
	}
	if body.Topic == "" || body.Partitions < 0 || body.Replicas < 0 {
		return body, nil, invalid("topic is required, and partitions and replicas cannot be negative")
	}
	for _, name := range slices.Sorted(maps.Keys(body.Settings)) {
		settings = append(settings, wire.Setting{Key: name, Value: string(body.Settings[name])})
	}
	topicchange.ResolveHold(settings, time.UnixMilli(r.service.now().Wall))
	return body, settings, nil
}

// A change is one property of a topic or a group, before and after.
type change struct {
	Name string `json:"name"`
	From string `json:"from,omitempty"`
	To   string `json:"to"`
}

func planCreate(r *request) (*plan, error) {
	body, settings, err := decodeTopic(r)
	if err != nil {
		return nil, err
	}
	if body.Unset != nil {
		return nil, invalid("a new topic has nothing to unset")
	}
	spec := client.TopicSpec{Name: body.Topic, Partitions: max(body.Partitions, 1), Replication: body.Replicas, Settings: settings, ValidateOnly: r.dryRun}
	create := func() error {
		_, err := r.client.CreateTopic(r.ctx, spec)
		return err
	}
	replicas, changes := "the default number of replicas", []change{}
	if body.Replicas > 0 {
		replicas = counted(body.Replicas, "replica")
	}
	for _, s := range settings {
		changes = append(changes, change{Name: s.Key, To: s.Value})
	}
	if r.dryRun {
		err = create()
	}
	return &plan{
		summary: fmt.Sprintf("Create the topic %s with %s and %s.", spec.Name, counted(spec.Partitions, "partition"), replicas),
		result:  result{"topic": spec.Name, "changes": changes}, apply: create,
		warnings: textsOf(topicchange.Change{Before: wire.TopicDescription{Name: spec.Name}, Set: settings}.Consequences(r.ctx, r.client)),
	}, err
}

func planAlter(r *request) (*plan, error) {
	body, settings, err := decodeTopic(r)
	if err != nil {
		return nil, err
	}
	configures := len(settings)+len(body.Unset) > 0 || body.Replicas > 0
	if !configures && body.Partitions == 0 {
		return nil, invalid("nothing to change; give settings, unset, partitions or replicas")
	}
	if !configures {
		r.Op = ops.Named("topic.add-partitions")
	}
	t, err := r.topic(body.Topic)
	if err != nil {
		return nil, err
	}
	alter := func(validateOnly bool) (err error) {
		if configures {
			err = r.client.AlterTopic(r.ctx, t.Name, client.TopicChange{Set: settings, Unset: body.Unset, Replication: body.Replicas, ValidateOnly: validateOnly})
		}
		if err == nil && body.Partitions > 0 && int(body.Partitions) != len(t.Partitions) {
			err = r.client.AddPartitions(r.ctx, t.Name, body.Partitions, validateOnly)
		}
		return err
	}
	if err := alter(true); err != nil {
		return nil, err
	}
	after := t.Config
	if len(settings)+len(body.Unset) > 0 {
		image, err := r.service.relay.Node.Image().Preview(coord.AlterTopic{ID: t.ID, Set: settings, Unset: body.Unset, Replication: body.Replicas}, r.service.now())
		if err != nil {
			return nil, err
		}
		after = image.TopicByID(t.ID).Config
	}
	changes := compareTopic(t, after, body)
	planned := sync.OnceValue(func() topicchange.Change { // lazy, since it asks the leaders
		return topicchange.Change{Before: describeTopic(r, t), Set: after.Settings()}
	})
	var warnings []string
	if int(body.Partitions) > len(t.Partitions) {
		warnings = textsOf(planned().Growth())
	}
	if (topicchange.Change{Set: settings, Unset: body.Unset}).Matters() {
		warnings = append(warnings, textsOf(planned().Consequences(r.ctx, r.client))...)
	}
	return &plan{
		summary: fmt.Sprintf("Make %s to the topic %s.", counted(len(changes), "change"), t.Name), warnings: warnings,
		result: result{"topic": t.Name, "changes": changes}, apply: func() error { return alter(false) },
	}, nil
}

// describeTopic leaves the sizes unknown if the caller cannot get them.
func describeTopic(r *request, t *coord.Topic) wire.TopicDescription {
	d := wire.TopicDescription{Name: t.Name, Settings: t.Config.Settings(), Partitions: []wire.PartitionDescription{{Committed: -1}}}
	if all, err := r.client.DescribeTopics(r.ctx, t.Name); err == nil && len(all) == 1 && all[0].Code == wire.CodeOK {
		d.Partitions = all[0].Partitions
	}
	return d
}

func textsOf(all []topicchange.Consequence) (texts []string) {
	for _, found := range all {
		texts = append(texts, found.Text)
	}
	return texts
}

func compareTopic(t *coord.Topic, after coord.TopicConfig, body topicBody) []change {
	changes := []change{}
	if n := len(t.Partitions); int(body.Partitions) > n {
		changes = append(changes, change{"partitions", fmt.Sprint(n), fmt.Sprint(body.Partitions)})
	}
	if n := len(t.States[0].Replicas); body.Replicas > 0 && int(body.Replicas) != n {
		changes = append(changes, change{"replicas", fmt.Sprint(n), fmt.Sprint(body.Replicas)})
	}
	from, to := valuesOf(t.Config), valuesOf(after)
	for _, name := range slices.Sorted(maps.Keys(to)) {
		if from[name] != to[name] {
			changes = append(changes, change{name, from[name], to[name]})
		}
	}
	return changes
}

func valuesOf(c coord.TopicConfig) map[string]string {
	values := map[string]string{}
	for _, s := range coord.TopicSettings() {
		values[s.Key] = s.Default
	}
	for _, s := range c.Settings() {
		values[s.Key] = s.Value
	}
	return values
}
