package wire

// PrepareHandlerRequest has the cluster create or grow a group's dead-letter topic and
// the retry topic for Topic, and record that the group owns them. With an empty Topic
// it only records the topics that exist. It may be repeated.
//
//wire:api 67 memory=2
type PrepareHandlerRequest struct{ Group, Topic string }

// PrepareHandlerResponse says that the live brokers know the ownership.
type PrepareHandlerResponse struct{}
