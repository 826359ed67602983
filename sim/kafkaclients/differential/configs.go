package differential

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	resourceParam = topicParam + "resource=topic|topic|topic|group|broker|brokers "
	// The settings of topics must not start background work, and those of brokers are only validated.
	settingParam    = "setting=retention.ms:3600000000|retention.bytes:-1|segment.bytes:2000000|min.insync.replicas:1|compression.type:gzip|compression.type:uncompressed|compression.type:producer|flush.messages:1|message.timestamp.after.max.ms:60000 "
	settingMistakes = "unknown-topic bad-name twice unknown-setting bad-value low-value null-value repeated-setting unknown-type"
)

var configActions = []action{
	{"DescribeConfigs", resourceParam + "keys=some|some|all synonyms=no|yes", "unknown-topic bad-name twice unknown-setting unknown-type unknown-broker", describeConfigs},
	{"AlterConfigs", resourceParam + settingParam + "validate=no|no|yes", settingMistakes, alterConfigs},
	{"IncrementalAlterConfigs", resourceParam + settingParam + "op=set|set|delete|append|subtract validate=no|no|yes", settingMistakes + " not-a-list unknown-op", incrementalAlterConfigs},
	{"ListConfigResources", "types=topic|group|broker|all", "unknown-type", listConfigResources},
}

var resourceTypes = map[string]kmsg.ConfigResourceType{
	"topic": kmsg.ConfigResourceTypeTopic, "group": kmsg.ConfigResourceTypeGroupConfig,
	"broker": kmsg.ConfigResourceTypeBroker, "brokers": kmsg.ConfigResourceTypeBroker,
}

func (s *side) resource() (kmsg.ConfigResourceType, string) {
	names := map[string]string{"topic": s.target().name, "group": s.groupName(), "broker": unless(s, "1", "unknown-broker", "7")}
	return unless(s, resourceTypes[s.arg("resource")], "unknown-type", 3), names[s.arg("resource")]
}

func (s *side) setting() (name string, value *string) {
	name, text, _ := strings.Cut(s.arg("setting"), ":")
	switch s.arg("resource") {
	case "group":
		name, text = "consumer.session.timeout.ms", "50000"
	case "broker":
		name, text = "follower.replication.throttled.rate", "1000000"
	case "brokers":
		name, text = "log.retention.ms", "3600000000"
	}
	text = unless(s, unless(s, text, "bad-value", "many"), "low-value", "-5")
	return unless(s, name, "unknown-setting", "no.such.setting"), unless(s, &text, "null-value", nil)
}

func (s *side) onlyValidates() bool {
	return s.flag("validate") || strings.HasPrefix(s.arg("resource"), "broker")
}

func describeConfigs(s *side) {
	kind, name := s.resource()
	q := kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name}
	if s.is("keys", "some") || !s.is("resource", "topic") {
		q.ConfigNames = []string{"cleanup.policy", "retention.ms", "compression.type", "num.partitions", "consumer.session.timeout.ms"}
	}
	q.ConfigNames = unless(s, q.ConfigNames, "unknown-setting", []string{"no.such.setting"})
	s.send(&kmsg.DescribeConfigsRequest{Resources: repeated(s, q), IncludeSynonyms: s.flag("synonyms")})
}

func alterConfigs(s *side) {
	kind, resource := s.resource()
	name, value := s.setting()
	configs := []kmsg.AlterConfigsRequestResourceConfig{{Name: name, Value: value}}
	if s.errs("repeated-setting") {
		configs = append(configs, configs[0])
	}
	q := kmsg.AlterConfigsRequestResource{ResourceType: kind, ResourceName: resource, Configs: configs}
	resp := call[*kmsg.AlterConfigsResponse](s, &kmsg.AlterConfigsRequest{Resources: repeated(s, q), ValidateOnly: s.onlyValidates()})
	if s.is("resource", "topic") && !s.onlyValidates() && resp.Resources[0].ErrorCode == 0 {
		s.target().policy = "delete"
	}
	s.awaitMetadata()
}

func incrementalAlterConfigs(s *side) {
	ops := map[string]kmsg.IncrementalAlterConfigOp{"set": 0, "delete": 1, "append": 2, "subtract": 3}
	kind, resource := s.resource()
	change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Op: ops[s.arg("op")]}
	change.Name, change.Value = s.setting()
	switch {
	case s.errs("not-a-list"):
		change.Op = ops["append"]
	case s.errs("unknown-op"):
		change.Op = 9
	case change.Op < ops["append"]:
	case s.is("resource", "topic") && s.errs(""):
		change.Name, change.Value = "follower.replication.throttled.replicas", new("0:1")
	default:
		change.Op = ops["set"]
	}
	q := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: resource}
	if q.Configs = append(q.Configs, change); s.errs("repeated-setting") {
		q.Configs = append(q.Configs, change)
	}
	s.change(&kmsg.IncrementalAlterConfigsRequest{Resources: repeated(s, q), ValidateOnly: s.onlyValidates()})
}

// configure sets settings that are given as name=value, and deletes those without a value.
func (s *side) configure(kind kmsg.ConfigResourceType, resource string, settings ...string) {
	q := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: resource}
	for _, setting := range settings {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: setting, Op: kmsg.IncrementalAlterConfigOpDelete}
		if name, value, ok := strings.Cut(setting, "="); ok {
			change = kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value}
		}
		q.Configs = append(q.Configs, change)
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{q}}
	if code := check[*kmsg.IncrementalAlterConfigsResponse](s, req).Resources[0].ErrorCode; code != 0 {
		s.fail("Settings", codeName(code))
	}
	s.awaitMetadata()
}

func listConfigResources(s *side) {
	req := new(kmsg.ListConfigResourcesRequest)
	if kind, ok := resourceTypes[s.arg("types")]; ok || s.errs("unknown-type") {
		req.ResourceTypes = []int8{unless(s, int8(kind), "unknown-type", 3)}
	}
	s.send(req)
}
