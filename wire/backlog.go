package wire

// A CheckBacklogsRequest asks any broker what the backlog.groups of some topics hold up.
//
//wire:api 89 memory=40
type CheckBacklogsRequest struct {
	Topics []string // they need not exist
}

// A CheckBacklogsResponse is in order of topic.
type CheckBacklogsResponse struct {
	Warnings []BacklogWarning
}

// A BacklogWarning says how one of a topic's backlog.groups holds it up.
//
//wire:text Message
type BacklogWarning struct {
	Topic   string `json:"topic"`
	Group   string `json:"group"`
	Kind    string `json:"kind"` // as in cluster health
	Message string `json:"message"`
}
