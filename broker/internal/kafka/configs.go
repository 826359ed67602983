package kafka

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/coord"
)

// The kinds of resources that have settings.
const (
	configTopic  = 2
	configBroker = 4
)

// The operations of IncrementalAlterConfigs.
const (
	opSet = iota
	opDelete
	opAppend
	opSubtract
)

const cleanupPolicy = "cleanup.policy"

var errResource = errorf(protocol.InvalidRequest, "only topics have settings that Kafka clients can manage")

func (c *conn) describeConfigs(req *protocol.DescribeConfigsRequest) *protocol.DescribeConfigsResponse {
	resp, seen := new(protocol.DescribeConfigsResponse), map[string]bool{}
	for _, q := range req.Resources {
		key := fmt.Sprint(q.Type, " ", q.Name)
		if seen[key] { // repeats must not multiply the response
			continue
		}
		seen[key] = true
		entries, err := c.configsOf(q)
		r := protocol.ResourceConfigs{Code: adminErrors.code(err), Message: message(err), Type: q.Type, Name: q.Name}
		for _, e := range entries {
			if req.Synonyms {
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

func (c *conn) configsOf(q protocol.ConfigQuery) ([]protocol.ConfigEntry, error) {
	switch {
	case q.Type == configTopic:
		t, err := c.currentTopic(q.Name)
		if err != nil {
			return nil, err
		}
		return topicConfigs(t), nil
	case q.Type != configBroker:
		return nil, errResource
	case q.Name == "": // cluster-wide overrides
		return nil, nil
	case q.Name != fmt.Sprint(c.Node):
		return nil, errorf(protocol.InvalidRequest, "this is broker %d", c.Node)
	}
	if err := c.authorize(onCluster, ""); err != nil {
		return nil, err
	}
	entry := func(name string, value any) protocol.ConfigEntry {
		return protocol.ConfigEntry{Name: name, Value: fmt.Sprint(value), ReadOnly: true, Source: sourceBroker}
	}
	return []protocol.ConfigEntry{
		entry("auto.create.topics.enable", c.AutoCreate),
		entry("broker.id", c.Node),
		entry("connections.max.idle.ms", c.IdleTimeout.Milliseconds()),
		entry("default.replication.factor", min(coord.DefaultReplication, len(c.Image().Brokers()))),
		entry("num.partitions", c.DefaultPartitions),
		entry("socket.request.max.bytes", maxFrameBytes),
	}, nil
}

func (c *conn) alterConfigs(req *protocol.AlterConfigsRequest[protocol.Config]) *protocol.AlterConfigsResponse {
	return alterEach(c, req, replaceSettings)
}

func (c *conn) incrementalAlterConfigs(req *protocol.AlterConfigsRequest[protocol.ConfigChange]) *protocol.AlterConfigsResponse {
	return alterEach(c, req, changeSettings)
}

func alterEach[C protocol.Config | protocol.ConfigChange](c *conn, req *protocol.AlterConfigsRequest[C], plan func(*coord.Topic, []C) (coord.AlterTopic, error)) *protocol.AlterConfigsResponse {
	alter := func(r protocol.ConfigResource[C]) error {
		if r.Type != configTopic {
			return errResource
		}
		t, err := c.currentTopic(r.Name)
		if err != nil {
			return err
		}
		cmd, err := plan(t, r.Configs)
		if err != nil || len(cmd.Set)+len(cmd.Unset) == 0 {
			return err
		}
		cmd.Request, cmd.ID, cmd.ValidateOnly = c.NewID(), t.ID, req.ValidateOnly
		return c.submit(cmd)
	}
	resp := new(protocol.AlterConfigsResponse)
	for _, r := range req.Resources {
		err := alter(r)
		resp.Results = append(resp.Results, protocol.ResourceResult{Code: adminErrors.code(err), Message: message(err), Type: r.Type, Name: r.Name})
	}
	return resp
}

// replaceSettings resets those of Kafka's settings that configs leaves out. Our
// own stay: a tool that does not know flush=sync must not switch it off.
func replaceSettings(t *coord.Topic, configs []protocol.Config) (cmd coord.AlterTopic, err error) {
	cmd.Set, err = nativeSettings(configs)
	given := coord.CanonicalSettings(cmd.Set)
	resettable := map[string]bool{cleanupPolicy: true, "min.insync.replicas": true}
	for name := range kafkaValues(&t.Config) {
		resettable[nativeKey(name)] = true
	}
	for _, s := range t.Settings {
		if resettable[s.Key] && !hasKey(given, s.Key) {
			cmd.Unset = append(cmd.Unset, s.Key)
		}
	}
	return cmd, err
}

func changeSettings(t *coord.Topic, changes []protocol.ConfigChange) (cmd coord.AlterTopic, err error) {
	var set []protocol.Config
	for _, change := range changes {
		switch op := change.Operation; {
		case op == opSet:
			set = append(set, protocol.Config{Name: change.Name, Value: change.Value})
		case op == opDelete:
			if stored(change.Name) {
				cmd.Unset = append(cmd.Unset, change.Name)
			}
		case (op == opAppend || op == opSubtract) && change.Name == cleanupPolicy && change.Value != nil:
			set = append(set, protocol.Config{Name: cleanupPolicy, Value: new(editPolicy(t.Config.Cleanup, *change.Value, op == opAppend))})
		default:
			return cmd, errorf(protocol.InvalidConfig, "operation %d does not apply to %.60q", op, change.Name)
		}
	}
	cmd.Set, err = nativeSettings(set)
	return cmd, err
}

// editPolicy adds the items of a list to a cleanup policy, or removes them.
func editPolicy(p coord.CleanupPolicy, list string, add bool) string {
	has := map[string]bool{"compact": p.Compacts(), "delete": p.Deletes()}
	for item := range strings.SplitSeq(list, ",") {
		has[strings.TrimSpace(item)] = add
	}
	maps.DeleteFunc(has, func(_ string, in bool) bool { return !in })
	return strings.Join(slices.Sorted(maps.Keys(has)), ",")
}
