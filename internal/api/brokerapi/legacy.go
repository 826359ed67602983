package brokerapi

import "github.com/teralog/teralog/wire"

// legacyActions has the requests that are actions of Manage below feature.PeerMessages.
var legacyActions = map[wire.API]string{
	APILoadShares:      "share-load",
	APISaveShares:      "share-save",
	APIResumeShares:    "share-resume",
	APIBacklog:         "backlog",
	APISizes:           "sizes",
	APIFinalPartitions: "final-partitions",
}

// LegacyAction returns the action of Manage that carries an API below feature.PeerMessages, or "".
func LegacyAction(a wire.API) string { return legacyActions[a] }

// LegacyBody returns a pointer to the part of m that is the JSON body of that action.
func LegacyBody(m wire.Message) any {
	switch m := m.(type) {
	case *FinalPartitionsRequest:
		return &m.Topic
	case *FinalPartitionsResponse:
		return &m.Epochs
	}
	return m
}
