package admin

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// MaxChanges bounds the commands in progress on one broker.
	MaxChanges = 256
	// leadersTimeout bounds the wait for other brokers to open a new topic.
	leadersTimeout = 5 * time.Second
)

var errChanges error = &wire.Error{Code: wire.CodeBusy, Message: "too many topic changes are in progress", RetryAfter: 100 * time.Millisecond, Limit: wire.LimitMetadata}

// Topics submits clients' commands. Set its fields before use. Its methods are safe for
// concurrent use and never block.
type Topics struct {
	Node      *node.Node
	Admission *admission.Controller
	Security  *security.Service
	HasStore  bool        // the broker has an object store
	Delays    DelayTopics // may be nil

	changes atomic.Int32 // in progress, at most MaxChanges
}

// DelayTopics is the part of the delay coordinators that a change of a topic waits for.
type DelayTopics interface {
	// Feeds reports whether a delay topic has that target.
	Feeds(target wire.TopicID) bool
	// TakeAll calls done once the records in the target's delay topics are pending, or cannot be taken.
	TakeAll(target *coord.Topic, done func())
}

// Create calls done once a topic is durable in the metadata and its partitions exist
// on disk, so that the client's next request finds them.
func (s *Topics) Create(who *admission.Caller, cmd coord.CreateTopic, done func(coord.Result, error)) {
	if err := s.AdmitPartitions(cmd.Partitions, cmd.ValidateOnly); err != nil {
		done(coord.Result{}, err)
		return
	}
	s.ChangeAs(who, cmd, done)
}

// NewProducer allocates a producer id, which may write to the metadata.
func (s *Topics) NewProducer(done func(wire.ProducerID, error)) {
	if err := s.checkMetadataDisk(); err != nil {
		done(0, err)
		return
	}
	s.Node.Coord().NextProducer(done)
}

// AdmitPartitions returns an error unless that many partitions may be created now.
func (s *Topics) AdmitPartitions(partitions int32, dryRun bool) error {
	if err := s.checkMetadataDisk(); err != nil || dryRun {
		return err
	}
	return s.Admission.AdmitPartitions(partitions)
}

// checkMetadataDisk returns an error if the metadata's disk is too full for it to grow.
func (s *Topics) checkMetadataDisk() error {
	return s.Admission.CheckDisk(s.Node.Dirs().Metadata(), admission.Protect)
}

// Submit is like ChangeAs, but a committed command has succeeded even if a replica of
// its topic is offline.
func (s *Topics) Submit(who *admission.Caller, cmd coord.Command, done func(coord.Result, error)) {
	s.ChangeAs(who, cmd, func(r coord.Result, err error) {
		if r.Topic != 0 {
			err = nil
		}
		done(r, err)
	})
}

// ChangeAs is Change on behalf of a client: authorized and audited.
func (s *Topics) ChangeAs(who *admission.Caller, cmd coord.Command, done func(coord.Result, error)) {
	s.Security.Prepare(who, cmd, func(cmd coord.Command, err error) {
		if err != nil {
			done(coord.Result{}, err)
			return
		}
		s.CheckRepartition(nil, cmd, func(err error) {
			if err != nil {
				done(coord.Result{}, err)
				return
			}
			s.Change(cmd, done)
		})
	})
}

// Change submits a command that is already authorized. It waits for the local replicas
// and for the topic's leaders, so that the client's next request finds them ready.
func (s *Topics) Change(cmd coord.Command, done func(coord.Result, error)) {
	if err := s.Check(cmd); err != nil {
		done(coord.Result{}, err)
		return
	}
	if s.changes.Add(1) > MaxChanges {
		s.changes.Add(-1)
		done(coord.Result{}, errChanges)
		return
	}
	if target := s.cutOffTarget(s.Node.Image(), cmd); target != nil {
		s.Delays.TakeAll(target, func() { s.submit(cmd, done) })
		return
	}
	s.submit(cmd, done)
}

// cutOffTarget returns the topic that cmd cuts off from a delay topic, or nil. That is
// a target which it seals, or the target of a delay topic which it deletes or redirects.
func (s *Topics) cutOffTarget(image *coord.Image, cmd coord.Command) *coord.Topic {
	const key = "delay.target"
	if s.Delays == nil {
		return nil
	}
	source := setBy(image, cmd, key)
	switch c := cmd.(type) {
	case coord.As:
		return s.cutOffTarget(image, c.Command)
	case coord.DeleteTopic:
		source = image.TopicByID(c.ID)
	case coord.AlterTopic:
		switch {
		case c.ValidateOnly:
		case slices.Contains(c.Set, wire.Setting{Key: coord.KeyMirrorRole, Value: "sealed"}) && s.Delays.Feeds(c.ID):
			return image.TopicByID(c.ID)
		case slices.Contains(c.Unset, key):
			source = image.TopicByID(c.ID)
		}
	}
	if source == nil || source.Config.DelayTarget == "" {
		return nil
	}
	return image.Topic(source.Config.DelayTarget)
}

// submit carries out a change that has been counted.
func (s *Topics) submit(cmd coord.Command, done func(coord.Result, error)) {
	s.Node.Submit(cmd, func(r coord.Result, err error) {
		var ids []wire.PartitionID
		image := s.Node.Image()
		var stored []coord.Command
		if err == nil {
			stored = append(stored, cmd)
		}
		if t := image.TopicByID(r.Topic); t != nil && err == nil {
			ids = appendPartitionIDs(nil, t)
		}
		s.describePartitions(image, ids, false, leadersTimeout, func([]wire.PartitionDescription) {
			s.ConfirmSettings(stored, func(unconfirmed error) {
				s.changes.Add(-1)
				if unconfirmed != nil {
					r, err = coord.Result{}, unconfirmed
				}
				done(r, err)
			})
		})
	})
}

// Check applies the rules that the controller leaves to the broker.
func (s *Topics) Check(cmd coord.Command) error {
	return cmp.Or(s.checkTier(cmd), s.checkMirror(cmd))
}

// checkTier refuses tier=on without a store: nothing of the topic would ever be deleted.
func (s *Topics) checkTier(cmd coord.Command) error {
	var settings []wire.Setting
	switch c := cmd.(type) {
	case coord.As:
		return s.checkTier(c.Command)
	case coord.CreateTopic:
		settings = c.Settings
	case coord.AlterTopic:
		settings = c.Set
	}
	if !s.HasStore && slices.Contains(coord.CanonicalSettings(settings), wire.Setting{Key: "tier", Value: "on"}) {
		return tier.ErrNoStore
	}
	return nil
}

// checkMirror refuses to give a mirrored topic partitions that have no source: a
// planned promotion would wait for them forever.
func (s *Topics) checkMirror(cmd coord.Command) error {
	switch c := cmd.(type) {
	case coord.As:
		return s.checkMirror(c.Command)
	case coord.AddPartitions:
		if t := s.Node.Image().TopicByID(c.ID); t != nil && t.Config.Mirror == coord.MirrorTarget {
			return wire.Errorf(wire.CodeInvalidRequest, "topic %s is a mirror; add the partitions at its source", t.Name)
		}
	}
	return nil
}
