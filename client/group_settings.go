package client

import (
	"context"
	"fmt"

	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

// A GroupSetting is a value in force for a group of Kafka's clients.
type GroupSetting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	Own   bool   `json:"own"` // it has been set for the group
}

func groupSettingsOf(reported []manageapi.GroupSetting) (all []GroupSetting) {
	for _, s := range reported {
		all = append(all, GroupSetting(s))
	}
	return all
}

// GroupSettings returns all settings of a group, in order of name. The group need not exist.
func (o Operator) GroupSettings(ctx context.Context, group string) ([]GroupSetting, error) {
	if err := wire.CheckGroupName(group); err != nil {
		return nil, err
	}
	var all []manageapi.GroupSetting
	if err := o.manage(ctx, 0, manageapi.GroupSettings, manageapi.GroupRequest{Group: group}, &all); err != nil {
		return nil, fmt.Errorf("group settings: %w", err)
	}
	return groupSettingsOf(all), nil
}

// A GroupChange is a change of a group's settings.
type GroupChange struct {
	Set          []wire.Setting
	Unset        []string // settings that return to their defaults
	ValidateOnly bool     // check the change without making it
}

// AlterGroup changes a group's settings, all or none. They may precede the group, and they outlast it.
func (o Operator) AlterGroup(ctx context.Context, group string, change GroupChange) error {
	if err := wire.CheckGroupName(group); err != nil {
		return err
	}
	req := manageapi.AlterGroupRequest{Request: newRequest(), Group: group, Unset: change.Unset, ValidateOnly: change.ValidateOnly}
	for _, s := range change.Set {
		req.Set = append(req.Set, manageapi.GroupSetting{Name: s.Key, Value: s.Value})
	}
	return o.alter(ctx, manageapi.Request(manageapi.AlterGroup, req))
}

// GroupDetails completes the result of Client.DescribeGroup.
type GroupDetails struct {
	Settings      []GroupSetting   // the group's own; none without the right to describe-configs
	ReadCommitted bool             // it is a share group that waits for open transactions
	Shares        []SharePartition // where a share group has begun records and not finished them
	Waiting       []WaitingKey     // the 100 that have waited longest
}

// A SharePartition counts the unfinished records of a share group by what they wait for.
// The rest of the partition's lag waits for a member, or for an earlier record of its key.
type SharePartition struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`

	Locked        int64 `json:"locked"`         // by members
	BackingOff    int64 `json:"backing_off"`    // after a release
	Parked        int64 `json:"parked"`         // wait for their key, outside the window
	ParkedKeys    int64 `json:"parked_keys"`    // the keys of those
	DeadLettering int64 `json:"dead_lettering"` // wait to become dead letters
	WindowFull    bool  `json:"window_full"`    // share.partition.max.record.locks is reached

	MostDeliveries int16       `json:"most_deliveries"`       // of a record that may be delivered again
	MostDelivered  wire.Offset `json:"most_delivered_offset"` // the first such record; -1: none
	BackoffMillis  int64       `json:"backoff_ms"`            // until the first back-off ends

	// With share.order=strict.
	WaitingKeys int64 `json:"waiting_keys,omitempty"` // wait behind a dead letter; they are not among ParkedKeys
	Waiting     int64 `json:"waiting,omitempty"`      // their later records; they are not among Parked
	// WaitingUntil is set with Waiting. All unfinished records below it wait behind dead letters.
	WaitingUntil wire.Offset `json:"waiting_until,omitempty"`
	// WaitingFull says that WaitingKeys is at its limit, so that the whole partition waits.
	WaitingFull bool `json:"waiting_full,omitempty"`
	// AwaitsOlder says that partitions were added, and the group has yet to read the older ones up to then.
	AwaitsOlder bool `json:"awaits_older_partitions,omitempty"`
}

// A WaitingKey is a key of a strict queue that waits behind its dead letter.
// The DeadLetter with the same topic, partition and offset has the key itself.
type WaitingKey struct {
	Topic     string      `json:"topic"`
	Partition int32       `json:"partition"`
	Offset    wire.Offset `json:"offset"`  // of the record that became the letter; -1: it has been lost
	Records   int64       `json:"records"` // behind it
}

// GroupDetails returns the details of a group, or UNKNOWN_GROUP.
func (o Operator) GroupDetails(ctx context.Context, group string) (*GroupDetails, error) {
	var resp wire.ManageResponse
	var reported manageapi.Details
	req := manageapi.Request(manageapi.GroupDetails, manageapi.DetailsRequest{Group: group})
	err := o.coordinators.askGroup(ctx, "describe group", group, req, &resp)
	if err == nil {
		err = manageapi.Decode(resp.Body, &reported)
	}
	if err != nil {
		return nil, err
	}
	d := &GroupDetails{Settings: groupSettingsOf(reported.Settings), ReadCommitted: reported.ReadCommitted}
	for _, p := range reported.Shares {
		d.Shares = append(d.Shares, SharePartition(p))
	}
	for _, k := range reported.Waiting {
		d.Waiting = append(d.Waiting, WaitingKey(k))
	}
	return d, nil
}
