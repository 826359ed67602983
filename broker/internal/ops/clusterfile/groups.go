package clusterfile

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
)

func exportGroups(image *coord.Image) (all []*section) {
	for item := range image.Items(group.SettingsTable, "") {
		for _, setting := range group.DecodeSettings(item).List() {
			if setting.Own {
				lastOrNew(&all, "group", item.Key).add(setting.Name, setting.Value)
			}
		}
	}
	return all
}

// planGroup makes one write of a group's settings, since they depend on each other.
func planGroup(p *planner, s *section) {
	name := s.names[0]
	if !p.note(s.line, cmp.Or(wire.CheckGroupName(name), p.who.Authorize(wire.OpDescribeConfigs, wire.ResourceGroup, name))) {
		return
	}
	old := group.SettingsOf(p.image, name)
	next, given, lines, valid := old, map[string]entry{}, map[string]int{}, true
	for _, e := range s.entries {
		if p.once(e, lines[e.key]) {
			given[e.key], lines[e.key] = e, e.line
			valid = p.note(e.line, next.Set(e.key, new(e.value()))) && valid
		}
	}
	for _, setting := range old.List() {
		if setting.Own && lines[setting.Name] == 0 && p.removes() {
			p.note(s.line, next.Set(setting.Name, nil))
		}
	}
	var changes []manageapi.Change
	for from, to := range next.Diff(old) {
		changes = append(changes, s.fieldChange(given[to.Name], to.Name, from.Shown(), to.Shown()))
	}
	if !valid || len(changes) == 0 {
		return
	}
	op, err := next.Change(name)
	if err != nil {
		p.note(step{changes: changes, lines: lines}.blame(err), err)
		return
	}
	p.add(phaseAccounts, coord.Put{Ops: []coord.Op{op}}, lines, changes...)
}

// removeGroup resets a group's settings, and leaves the group itself. A team's own groups are
// those that it may alter.
func removeGroup(p *planner, s *section) {
	may := func(op wire.Op) bool { return p.who.May(op, wire.ResourceGroup, s.names[0]) }
	if may(wire.OpDescribeConfigs) && (!isTeam(p.who) || may(wire.OpAlterConfigs)) {
		planGroup(p, s)
	}
}
