package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/internal/kafkaconfig"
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

func groupConfigs(s group.Settings) []protocol.ConfigEntry {
	entry := func(name string, own, effective time.Duration) protocol.ConfigEntry {
		e := protocol.ConfigEntry{Name: name, Value: fmt.Sprint(effective.Milliseconds()), Source: sourceDefault, Type: int8(kafkaconfig.Int)}
		if own != 0 {
			e.Source = sourceGroup
		}
		return e
	}
	e := s.Effective()
	return []protocol.ConfigEntry{entry(group.IntervalSetting, s.Interval, e.Interval), entry(group.SessionSetting, s.Session, e.Session)}
}

func (h *configHandler) alterGroupConfigs(name string, a alteration) error {
	s, err := h.currentGroupSettings(name)
	if err != nil {
		return err
	}
	set, unset, err := a.plan(groupConfigs(s), sourceGroup)
	for _, config := range set {
		err = cmp.Or(err, s.Set(config.Name, config.Value))
	}
	for _, key := range unset {
		err = cmp.Or(err, s.Set(key, nil))
	}
	if err == nil {
		err = h.ops.AlterGroup(name, s, a.validateOnly, h.newID)
	}
	if errors.Is(err, wire.CodeConflict) { // nothing was changed, so the client may try again
		return errorf(protocol.RequestTimedOut, "%s", message(err))
	}
	return err
}
