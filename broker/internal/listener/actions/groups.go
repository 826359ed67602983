package actions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/groupchange"
	"github.com/teralog/teralog/wire"
)

type groupBody struct {
	Group    string            `json:"group"`
	Settings map[string]scalar `json:"settings"`
	Unset    []string          `json:"unset"`
}

func planAlterGroup(r *request) (*plan, error) {
	var body groupBody
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	if len(body.Settings)+len(body.Unset) == 0 {
		return nil, invalid("nothing to change; give settings or unset")
	}
	var set []wire.Setting
	var values []manageapi.GroupSetting
	for _, name := range slices.Sorted(maps.Keys(body.Settings)) {
		value := string(body.Settings[name])
		set = append(set, wire.Setting{Key: name, Value: value})
		values = append(values, manageapi.GroupSetting{Name: name, Value: value})
	}
	alter := func(validateOnly bool) error {
		return r.client.Operator().AlterGroup(r.ctx, body.Group, client.GroupChange{Set: set, Unset: body.Unset, ValidateOnly: validateOnly})
	}
	if err := alter(true); err != nil {
		return nil, err
	}
	before := group.SettingsOf(r.service.relay.Node.Image(), body.Group)
	after, changes := before, []change{}
	if err := after.Alter(values, body.Unset); err != nil {
		return nil, err
	}
	for from, to := range after.Diff(before) {
		changes = append(changes, change{to.Name, from.Value, to.Value})
	}
	planned := groupchange.Change{
		Set: set, Unset: body.Unset,
		Details:  func() (manageapi.Details, error) { return groupDetails(r, body.Group) },
		Describe: func() (*wire.GroupDescription, error) { return r.client.DescribeGroup(r.ctx, body.Group) },
	}
	return &plan{
		summary:  fmt.Sprintf("Make %s to the group %q.", counted(len(changes), "change"), body.Group),
		warnings: textsOf(planned.Consequences()),
		result:   result{"group": body.Group, "changes": changes}, apply: func() error { return alter(false) },
	}, nil
}

// groupDetails returns what a queue's unfinished records wait for.
func groupDetails(r *request, name string) (all manageapi.Details, _ error) {
	d, err := r.client.Operator().GroupDetails(r.ctx, name)
	if err != nil {
		return all, err
	}
	for _, s := range d.Settings {
		all.Settings = append(all.Settings, manageapi.GroupSetting(s))
	}
	for _, p := range d.Shares {
		all.Shares = append(all.Shares, manageapi.SharePartition(p))
	}
	for _, k := range d.Waiting {
		all.Waiting = append(all.Waiting, manageapi.WaitingKey(k))
	}
	return all, nil
}
