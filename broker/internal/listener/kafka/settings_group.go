package kafka

import (
	"cmp"
	"errors"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/wire"
)

// currentGroupSettings authorizes the request for a group, which need not exist.
func (h *configHandler) currentGroupSettings(name string) (s group.Settings, err error) {
	if err := wire.CheckGroupName(name); err != nil {
		return s, cmp.Or(h.authorize(onGroup, name), errorf(protocol.InvalidRequest, "%s", message(err)))
	}
	image, err := h.ops.Metadata(onGroup, name)
	if err != nil {
		return s, err
	}
	return group.SettingsOf(image, name), nil
}

func groupConfigs(s group.Settings) (entries []protocol.ConfigEntry) {
	for _, setting := range s.List() {
		e := protocol.ConfigEntry{Name: setting.Name, Value: setting.Value, Source: sourceDefault, Type: int8(setting.Kind)}
		if setting.Own {
			e.Source = sourceGroup
		}
		entries = append(entries, e)
	}
	return entries
}

func (h *configHandler) alterGroupConfigs(name string, a alteration) error {
	s, err := h.currentGroupSettings(name)
	if err != nil {
		return err
	}
	current := groupConfigs(s)
	set, unset, err := a.plan(current, sourceGroup)
	for _, config := range set {
		err = cmp.Or(err, s.Set(config.Name, config.Value))
	}
	for _, key := range unset {
		if slices.ContainsFunc(current, func(e protocol.ConfigEntry) bool { return e.Name == key }) { // an unknown one is not set
			err = cmp.Or(err, s.Set(key, nil))
		}
	}
	if err == nil {
		err = h.ops.AlterGroup(name, s, a.validateOnly, h.newID)
	}
	if errors.Is(err, wire.CodeConflict) { // nothing was changed, so the client may try again
		return errorf(protocol.RequestTimedOut, "%s", message(err))
	}
	return err
}
