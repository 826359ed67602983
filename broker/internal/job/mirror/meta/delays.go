package meta

import (
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Metadata lets the delay coordinator read the mirrors' tables.
type Metadata struct{}

// CheckImport fails unless the mirror is still at the step that sent req.
func (Metadata) CheckImport(image *coord.Image, req *peer.ImportDelaysRequest) error {
	if item, ok := image.Get(MirrorsTable, req.Mirror); !ok || item.Version != req.Version {
		return wire.Errorf(wire.CodeBusy, "the delay coordinator has another version of the mirror")
	}
	return nil
}

// CopyOf returns the topic that is, or was promoted from, a copy of another cluster's; or nil.
func (Metadata) CopyOf(image *coord.Image, source wire.TopicID) *coord.Topic {
	if image.TopicByID(source) != nil {
		return nil
	}
	for item := range image.Items(LinksTable, "") {
		if l, ok := ReadLink(image, item); ok && l.Source == source {
			return l.Topic
		}
	}
	return nil
}

// VoidsDelays returns which delayed records of a copy a failback has yet to quarantine.
func (Metadata) VoidsDelays(image *coord.Image, topic string) delay.Void {
	l, _ := FindLink(image, topic)
	return l.VoidsDelays
}

// Promoting reports whether the mirror of a copy has begun to make topics writable.
func (Metadata) Promoting(image *coord.Image, topic string) bool {
	l, _ := FindLink(image, topic)
	rec, _ := Find(image, l.Mirror)
	return rec.Forks() || rec.Recovers()
}
