package coord

import (
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// liveTopic returns the topic with that id, unless it is in the trash.
func (d *decision) liveTopic(id wire.TopicID) (*Topic, error) {
	t := d.image.TopicByID(id)
	if t == nil || t.Trashed() {
		return nil, wire.Errorf(wire.CodeTopicRecreated, "no topic has the id %d; it may have been deleted", id)
	}
	d.result.Topic = id
	return t, nil
}

// DeleteTopic deletes a topic and all its records, or moves it to the trash if
// it has a trash.period. The id stays known as deleted until its files are gone.
// Errors: TOPIC_RECREATED if no topic has the id; INVALID_REQUEST if it is
// protected, on hold or internal.
type DeleteTopic struct {
	Request wire.UUID // as in CreateTopic
	ID      wire.TopicID
}

func (c DeleteTopic) requestID() wire.UUID { return c.Request }

func (c DeleteTopic) decide(d *decision) error {
	switch t, err := d.liveTopic(c.ID); {
	case err != nil:
		return err
	case t.Internal():
		return invalid("the internal topic %s cannot be deleted", t.Name)
	case t.Config.Mirror == MirrorRestoring:
		return errRestoring(t)
	case t.Config.Held():
		return t.CheckRemoval()
	case t.Config.Protected:
		return invalid("topic %[1]s is protected; to delete it, first run `teralog topic alter %[1]s -c protected=false`", t.Name)
	case t.Config.TrashPeriod > 0:
		d.emit(alteration(t, d.now.Wall+t.Config.TrashPeriod.Milliseconds()))
	default:
		d.deleteTopic(t)
	}
	return nil
}

// deleteTopic deletes t for good.
func (d *decision) deleteTopic(t *Topic) {
	d.emit(topicDeleted{t.ID})
	d.forgetRecoveries(t)
}

func (d *decision) trashedTopic(name string) (*Topic, error) {
	t := d.image.AnyTopic(name)
	if t == nil || !t.Trashed() {
		return nil, wire.Errorf(wire.CodeUnknownTopic, "topic %.250q is not in the trash; a deleted topic is kept only for its trash.period", name)
	}
	d.result.Topic = t.ID
	return t, nil
}

// UndeleteTopic brings a topic back from the trash, with its id and records.
type UndeleteTopic struct {
	Request wire.UUID // as in CreateTopic
	Name    string
}

func (c UndeleteTopic) requestID() wire.UUID { return c.Request }

func (c UndeleteTopic) decide(d *decision) error {
	t, err := d.trashedTopic(c.Name)
	if err == nil {
		d.emit(alteration(t, 0))
	}
	return err
}

// PurgeTopic deletes a topic in the trash for good, and frees its name.
type PurgeTopic struct {
	Request wire.UUID // as in CreateTopic
	Name    string
}

func (c PurgeTopic) requestID() wire.UUID { return c.Request }

func (c PurgeTopic) decide(d *decision) error {
	t, err := d.trashedTopic(c.Name)
	if err == nil {
		d.deleteTopic(t)
	}
	return err
}

// ConfirmDeleted says that a broker has no files of these deleted topics. A
// topic is forgotten when the last of its Holders has confirmed.
type ConfirmDeleted struct {
	Node wire.NodeID
	IDs  []wire.TopicID
}

func (c ConfirmDeleted) decide(d *decision) error {
	for _, id := range c.IDs {
		if t := cow.Get(d.image.deleted, id); t != nil && slices.Contains(t.Holders, c.Node) {
			d.emit(deletionConfirmed{id, c.Node})
		}
	}
	return checkBatch(len(c.IDs))
}
