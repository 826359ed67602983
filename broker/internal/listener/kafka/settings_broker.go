package kafka

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

var throttles = map[string]admin.ThrottleKind{
	"follower.replication.throttled.rate":            admin.MoveThrottle,
	"leader.replication.throttled.rate":              admin.SenderThrottle,
	"replica.alter.log.dirs.io.max.bytes.per.second": admin.DirThrottle,
}

// configuredBroker authorizes the request and returns the broker that a resource names,
// or NoNode for the cluster's defaults.
func (h *configHandler) configuredBroker(name string) (wire.NodeID, error) {
	if err := h.onCurrentCluster(); err != nil || name == "" {
		return wire.NoNode, err
	}
	n, err := strconv.ParseInt(name, 10, 32)
	if err != nil || h.image().Broker(wire.NodeID(n)) == nil {
		return wire.NoNode, errorf(protocol.InvalidRequest, "there is no broker %.20q", name)
	}
	return wire.NodeID(n), nil
}

func (h *configHandler) describeBrokerConfigs(name string) ([]protocol.ConfigEntry, error) {
	node, err := h.configuredBroker(name)
	if err != nil {
		return nil, err
	}
	entries := dynamicConfigs(h.image(), node)
	switch node {
	case wire.NoNode:
		entries = slices.DeleteFunc(entries, func(e protocol.ConfigEntry) bool { return e.Source != sourceCluster })
	case h.node:
		entries = append(entries, h.staticConfigs()...)
	default:
		return nil, errorf(protocol.InvalidRequest, "this is broker %d", h.node)
	}
	slices.SortFunc(entries, func(a, b protocol.ConfigEntry) int { return strings.Compare(a.Name, b.Name) })
	return entries, nil
}

// defaultReplication returns the replicas and the built-in min.insync.replicas of a new topic.
func defaultReplication(image *coord.Image) (replicas, minISR int32) {
	replicas = int32(min(coord.DefaultReplication, len(image.Brokers())))
	return replicas, (replicas + 1) / 2
}

// dynamicConfigs lists the topic defaults, and the throttles that are set.
func dynamicConfigs(image *coord.Image, node wire.NodeID) (entries []protocol.ConfigEntry) {
	_, minISR := defaultReplication(image)
	inherited, defaults := image.TopicDefaults(), defaultsWith(image.BuiltInSettings(), int64(minISR))
	for i := range kafkaconfig.All {
		if s := &kafkaconfig.All[i]; s.Broker != "" {
			e := settingEntry(s, nil, inherited, defaults)
			e.Name = s.Broker
			entries = append(entries, e)
		}
	}
	for name, kind := range throttles {
		rate, ok := kind.Given(image, node)
		e := protocol.ConfigEntry{Name: name, Source: sourceBroker, Type: int8(kafkaconfig.Long)}
		if !ok || node == wire.NoNode {
			e.Source = sourceCluster
			rate, ok = kind.Given(image, wire.NoNode)
		}
		if e.Value = fmt.Sprint(rate); ok {
			entries = append(entries, e)
		}
	}
	return entries
}

// staticConfigs lists what tools read of a broker, with the values that hold here.
func (h *configHandler) staticConfigs() (entries []protocol.ConfigEntry) {
	self := cmp.Or(h.image().Broker(h.node), new(coord.Broker))
	var dirs []string
	for _, d := range self.Dirs {
		if !d.MetadataOnly {
			dirs = append(dirs, absolute(d.Path))
		}
	}
	replicas, minISR := defaultReplication(h.image())
	for name, value := range map[string]any{
		"advertised.listeners":                     h.listenerName() + "://" + self.Addr(h.listener.registered),
		"auto.create.topics.enable":                h.broker.AutoCreate,
		"auto.leader.rebalance.enable":             true,
		"broker.id":                                int32(h.node),
		"broker.rack":                              self.Rack,
		"connections.max.idle.ms":                  h.broker.IdleTimeout.Milliseconds(),
		"default.replication.factor":               replicas,
		"delete.topic.enable":                      true,
		"log.cleaner.enable":                       true,
		"log.dirs":                                 strings.Join(dirs, ","),
		"log.retention.hours":                      int32(7 * 24), // as in Kafka, log.retention.ms takes precedence
		"log.roll.hours":                           int32(7 * 24),
		"max.connections":                          int32(cmp.Or(h.broker.Admission.Defaults().MaxConnections, math.MaxInt32)),
		"node.id":                                  int32(h.node),
		"num.partitions":                           h.broker.DefaultPartitions,
		"offsets.retention.minutes":                int32(h.broker.GroupRetention / time.Minute),
		"offsets.topic.replication.factor":         replicas,
		"process.roles":                            "broker,controller",
		"remote.log.storage.system.enable":         h.broker.HasStore,
		"socket.request.max.bytes":                 int32(maxFrameBytes),
		"transaction.max.timeout.ms":               int32(cmp.Or(h.broker.TxnMaxTimeout, txn.DefaultMaxTimeout).Milliseconds()),
		"transaction.state.log.min.isr":            minISR,
		"transaction.state.log.replication.factor": replicas,
		"transactional.id.expiration.ms":           int32(txn.IDRetention.Milliseconds()),
	} {
		entries = append(entries, protocol.ConfigEntry{Name: name, Value: fmt.Sprint(value), ReadOnly: true, Source: sourceStatic, Type: int8(configType(value))})
	}
	return entries
}

func configType(value any) kafkaconfig.Type {
	switch value.(type) {
	case bool:
		return kafkaconfig.Boolean
	case int32:
		return kafkaconfig.Int
	case int64:
		return kafkaconfig.Long
	}
	return kafkaconfig.String
}

func (h *configHandler) alterBrokerConfigs(name string, a alteration) error {
	node, err := h.configuredBroker(name)
	if err != nil {
		return err
	}
	own := int8(sourceBroker)
	if node == wire.NoNode {
		own = sourceCluster
	}
	set, unset, err := a.plan(dynamicConfigs(h.image(), node), own)
	if err != nil {
		return err
	}
	defaults := &wire.AlterTopicRequest{Request: h.newID(), Action: wire.TopicSetDefaults, ValidateOnly: a.validateOnly}
	change := brokerChange{image: h.image(), node: node, defaults: defaults}
	for _, name := range unset {
		change.unset(name)
	}
	for _, config := range set {
		err = cmp.Or(err, change.set(h.request, config.Name, strings.TrimSpace(*config.Value)))
	}
	if err == nil && len(defaults.Set)+len(defaults.Unset) > 0 {
		err = h.change(defaults)
	}
	if err == nil && len(change.throttles) > 0 && !a.validateOnly {
		err = h.ops.SetThrottles(coord.Put{Request: h.newID(), Ops: change.throttles})
	}
	if adminErrors.code(err) == protocol.InvalidConfig { // Kafka's code for the value of a broker setting
		return errorf(protocol.InvalidRequest, "%s", message(err))
	}
	return controllerError(err)
}

// A brokerChange collects the commands for the settings of a broker, or with NoNode of all.
type brokerChange struct {
	image     *coord.Image
	node      wire.NodeID
	defaults  *wire.AlterTopicRequest
	throttles []coord.Op
}

func (b *brokerChange) unset(name string) {
	if s := kafkaconfig.DefaultedBy(name); s != nil && b.node == wire.NoNode {
		b.defaults.Unset = append(b.defaults.Unset, s.Key())
	} else if kind, ok := throttles[name]; ok {
		if _, ok := kind.Given(b.image, b.node); ok {
			b.throttles = append(b.throttles, kind.Clear(b.node))
		}
	}
}

func (b *brokerChange) set(rq *request, name, value string) error {
	switch s, kind := kafkaconfig.DefaultedBy(name), throttles[name]; {
	case kind != "":
		rate, err := strconv.ParseInt(value, 10, 64)
		if err != nil || rate < 0 {
			return errorf(protocol.InvalidConfig, "%s takes bytes per second, not %.40q", name, value)
		}
		b.throttles = append(b.throttles, kind.Set(b.node, rate))
	case s == nil:
		return rq.notServed(protocol.InvalidRequest, "changes of the broker setting %.60q, only of topic defaults and throttles", name)
	case b.node != wire.NoNode:
		return errorf(protocol.InvalidRequest, "%s is the same on all brokers; set it with --broker-defaults", name)
	default:
		if n, err := strconv.ParseInt(value, 10, 64); err == nil && n < 0 && s.Name == "retention.ms" {
			value = "-1" // a broker takes any negative value for no limit
		}
		b.defaults.Set = append(b.defaults.Set, wire.Setting{Key: s.Key(), Value: value})
	}
	return nil
}
