package manageapi

import "github.com/teralog/teralog/wire"

// The actions for groups. GroupDetails goes to the group's coordinator, the others to any broker.
const (
	GroupSettings = "group-settings" // GroupRequest, []GroupSetting
	AlterGroup    = "alter-group"    // AlterGroupRequest, an empty object
	GroupDetails  = "group-details"  // DetailsRequest, Details
)

// A GroupRequest names a group.
type GroupRequest struct {
	Group string `json:"group"`
}

// A DetailsRequest names a group, and selects the page of Details.Waiting.
type DetailsRequest struct {
	Group  string   `json:"group"`
	Topics []string `json:"topics,omitempty"` // empty: all
	Skip   uint32   `json:"skip,omitempty"`
}

// A GroupSetting is a value in force for a group.
type GroupSetting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	Own   bool   `json:"own"`
}

// An AlterGroupRequest changes the settings of a group, which need not exist.
type AlterGroupRequest struct {
	Request      wire.UUID      `json:"request"`
	Group        string         `json:"group"`
	Set          []GroupSetting `json:"set"` // Own is ignored
	Unset        []string       `json:"unset"`
	ValidateOnly bool           `json:"validate_only"`
}

// Details is what a wire.GroupDescription lacks.
type Details struct {
	Settings      []GroupSetting   `json:"settings"`
	ReadCommitted bool             `json:"read_committed"`
	Shares        []SharePartition `json:"shares"`
	Waiting       []WaitingKey     `json:"waiting,omitempty"`
}

// A SharePartition sums up the stored state of a share group in one partition.
type SharePartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`

	Locked        int64 `json:"locked"`
	BackingOff    int64 `json:"backing_off"`
	Parked        int64 `json:"parked"`
	ParkedKeys    int64 `json:"parked_keys"`
	DeadLettering int64 `json:"dead_lettering"`
	WindowFull    bool  `json:"window_full"`

	MostDeliveries int16       `json:"most_deliveries"`
	MostDelivered  wire.Offset `json:"most_delivered_offset"`
	BackoffMillis  int64       `json:"backoff_ms"`

	WaitingKeys  int64       `json:"waiting_keys,omitempty"`
	Waiting      int64       `json:"waiting,omitempty"`
	WaitingUntil wire.Offset `json:"waiting_until,omitempty"`
	WaitingFull  bool        `json:"waiting_full,omitempty"`
	AwaitsOlder  bool        `json:"awaits_older_partitions,omitempty"`
}

// A WaitingKey waits behind a dead letter.
type WaitingKey struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Offset    wire.Offset `json:"offset"`
	Records   int64       `json:"records"`
}
