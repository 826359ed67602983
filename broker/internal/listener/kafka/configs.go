package kafka

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// The kinds of resources that have settings.
const (
	configTopic  = 2
	configBroker = 4
	configGroup  = 32
)

// Where a value comes from.
const (
	sourceTopic   = 1
	sourceBroker  = 2 // set for one broker at run time
	sourceCluster = 3
	sourceStatic  = 4
	sourceDefault = 5
	sourceGroup   = 8
)

// The operations of IncrementalAlterConfigs.
const (
	opSet = iota
	opDelete
	opAppend
	opSubtract
)

var unservedResources = map[int8]string{8: "broker loggers", 16: "client metrics"}

// A configHandler shows and changes the settings of topics, brokers and groups.
type configHandler struct {
	*request
	topics *topicHandler
	broker *Config // for staticConfigs
}

func (h *configHandler) unknownResource(kind int8) error {
	return h.notServed(protocol.InvalidRequest, "the settings of %s", cmp.Or(unservedResources[kind], fmt.Sprint("resource type ", kind)))
}

func (h *configHandler) describeConfigs(req *protocol.DescribeConfigsRequest) *protocol.DescribeConfigsResponse {
	resp, seen := new(protocol.DescribeConfigsResponse), map[string]bool{}
	for _, q := range req.Resources {
		key := fmt.Sprint(q.Type, " ", q.Name)
		if seen[key] { // repeats must not multiply the response
			continue
		}
		seen[key] = true
		entries, err := h.configsOf(q)
		r := protocol.ResourceConfigs{Code: adminErrors.code(err), Message: message(err), Type: q.Type, Name: q.Name}
		for _, e := range entries {
			if !req.Synonyms {
				e.Synonyms = nil
			} else if e.Synonyms == nil {
				e.Synonyms = []protocol.ConfigSynonym{{Name: e.Name, Value: e.Value, Source: e.Source}}
			}
			if !req.Documentation {
				e.Documentation = ""
			}
			if len(q.Keys) == 0 || slices.Contains(q.Keys, e.Name) {
				r.Configs = append(r.Configs, e)
			}
		}
		resp.Results = append(resp.Results, r)
	}
	return resp
}

func (h *configHandler) configsOf(q protocol.ConfigQuery) ([]protocol.ConfigEntry, error) {
	switch q.Type {
	case configTopic:
		t, err := h.currentTopic(q.Name)
		if err != nil {
			return nil, invalidIfMisnamed(q.Name, err)
		}
		return topicConfigs(t, q.Keys), nil
	case configBroker:
		return h.describeBrokerConfigs(q.Name)
	case configGroup:
		s, err := h.currentGroupSettings(q.Name)
		if err != nil {
			return nil, err
		}
		return groupConfigs(s), nil
	}
	return nil, h.unknownResource(q.Type)
}

// An alteration is a change of one resource's settings.
type alteration struct {
	changes      []protocol.ConfigChange
	replace      bool // the listed settings that changes leaves out are reset
	validateOnly bool
}

// plan returns what to set and to delete, given the resource's listed settings and the
// source that marks its own.
func (a alteration) plan(current []protocol.ConfigEntry, own int8) (set []protocol.Config, unset []string, _ error) {
	named := map[string]bool{}
	for _, change := range a.changes {
		at := slices.IndexFunc(current, func(e protocol.ConfigEntry) bool { return e.Name == change.Name })
		switch op := change.Operation; {
		case named[change.Name]:
			return nil, nil, errorf(protocol.InvalidRequest, "%.60q is given twice", change.Name)
		case op < opSet || op > opSubtract:
			return nil, nil, errorf(protocol.InvalidRequest, "unknown operation %d", op)
		case op == opDelete:
			unset = append(unset, change.Name)
		case change.Value == nil:
			return nil, nil, errorf(protocol.InvalidRequest, "%.60q has no value", change.Name)
		case op == opSet:
			set = append(set, protocol.Config{Name: change.Name, Value: change.Value})
		case (op == opAppend || op == opSubtract) && at >= 0 && current[at].Type == int8(kafkaconfig.List):
			set = append(set, protocol.Config{Name: change.Name, Value: new(kafkaconfig.EditList(current[at].Value, *change.Value, op == opAppend))})
		default:
			return nil, nil, errorf(protocol.InvalidConfig, "operation %d does not apply to %.60q", op, change.Name)
		}
		named[change.Name] = true
	}
	for _, e := range current {
		if a.replace && e.Source == own && !named[e.Name] {
			unset = append(unset, e.Name)
		}
	}
	return set, unset, nil
}

func (h *configHandler) alterResource(a alteration, kind int8, name string) protocol.ResourceResult {
	var err error
	switch kind {
	case configTopic:
		err = invalidIfMisnamed(name, h.alterTopicConfigs(name, a))
	case configBroker:
		err = h.alterBrokerConfigs(name, a)
	case configGroup:
		err = h.alterGroupConfigs(name, a)
	default:
		err = h.unknownResource(kind)
	}
	return protocol.ResourceResult{Code: adminErrors.code(err), Message: message(err), Type: kind, Name: name}
}

func (h *configHandler) alterConfigs(req *protocol.AlterConfigsRequest[protocol.Config]) *protocol.AlterConfigsResponse {
	resp := new(protocol.AlterConfigsResponse)
	for _, r := range req.Resources {
		a := alteration{replace: true, validateOnly: req.ValidateOnly}
		for _, config := range r.Configs {
			a.changes = append(a.changes, protocol.ConfigChange{Name: config.Name, Operation: opSet, Value: config.Value})
		}
		resp.Results = append(resp.Results, h.alterResource(a, r.Type, r.Name))
	}
	return resp
}

func (h *configHandler) incrementalAlterConfigs(req *protocol.AlterConfigsRequest[protocol.ConfigChange]) *protocol.AlterConfigsResponse {
	resp := new(protocol.AlterConfigsResponse)
	for _, r := range req.Resources {
		a := alteration{changes: r.Configs, validateOnly: req.ValidateOnly}
		resp.Results = append(resp.Results, h.alterResource(a, r.Type, r.Name))
	}
	return resp
}

func (h *configHandler) listConfigResources(req *protocol.ListConfigResourcesRequest) *protocol.ListConfigResourcesResponse {
	resp := &protocol.ListConfigResourcesResponse{Code: clusterErrors.code(h.onCurrentCluster())}
	if resp.Code != protocol.OK || h.header.Version == 0 {
		return resp
	}
	slices.Sort(req.Types)
	image, kinds := h.image(), slices.Compact(req.Types)
	for _, kind := range kinds {
		if kind != configTopic && kind != configBroker && kind != configGroup && unservedResources[kind] == "" {
			return &protocol.ListConfigResourcesResponse{Code: protocol.UnsupportedVersion}
		}
	}
	add := func(kind int8, name string) {
		if len(kinds) == 0 || slices.Contains(kinds, kind) {
			resp.Resources = append(resp.Resources, protocol.ListedResource{Name: name, Type: kind})
		}
	}
	for _, b := range image.Brokers() {
		add(configBroker, fmt.Sprint(b.Node))
	}
	for _, t := range h.ops.Topics(nil) {
		add(configTopic, t.Name)
	}
	for item := range image.Items(group.SettingsTable, "") {
		if h.caller.May(wire.OpDescribe, onGroup, item.Key) {
			add(configGroup, item.Key)
		}
	}
	return resp
}
