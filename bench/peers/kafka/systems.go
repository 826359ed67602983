package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The names of the products, as the report shows them.
const (
	kafkaName   = "Kafka"
	teralogName = "Teralog"
	floorName   = "Floor"
)

// A system is a product with the settings of its topics. Those of one product share its brokers.
type system struct {
	product        string
	variant        string // how it differs from the product's defaults, if it does
	setting, value string
}

// systems is in the order of the report's columns. The floor waits for the disk, as Teralog does.
var systems = []system{
	{product: kafkaName},
	{kafkaName, "fsync", "flush.messages", "1"},
	{product: teralogName},
	{teralogName, "async", "flush", "async"},
	{product: floorName},
}

func (s system) String() string { return strings.TrimSuffix(s.product+"-"+s.variant, "-") }

// topic returns a topic with the system's setting.
func (s system) topic(partitions int32) kmsg.CreateTopicsRequestTopic {
	spec := kmsg.CreateTopicsRequestTopic{NumPartitions: partitions}
	if s.variant != "" {
		spec.Configs = []kmsg.CreateTopicsRequestTopicConfig{{Name: s.setting, Value: &s.value}}
	}
	return spec
}

// parseSystems returns the comma-separated systems in the order of the report's columns.
func parseSystems(list string) ([]system, error) {
	chosen := map[system]bool{}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(systems, func(s system) bool { return strings.EqualFold(s.String(), strings.TrimSpace(name)) })
		if i < 0 {
			return nil, fmt.Errorf("there is no system %q", name)
		}
		chosen[systems[i]] = true
	}
	return slices.DeleteFunc(slices.Clone(systems), func(s system) bool { return !chosen[s] }), nil
}

var defaultSystems = []system{{product: kafkaName}, {product: teralogName}}

// checkSystems returns an error if a system cannot run the loads.
func (o options) checkSystems() error {
	if (o.loads == nil || o.queue > 0) && !slices.Equal(o.systems, defaultSystems) {
		return errors.New("-systems needs -loads: bulk transfers and -queue always compare Kafka with Teralog")
	}
	for _, s := range o.systems {
		for _, l := range o.loads {
			if s.variant != "" && l.scene != plain && l.scene != processing {
				return fmt.Errorf("%v cannot serve the load %s, which changes a whole cluster", s, l.name)
			}
		}
	}
	if slices.Contains(o.systems, system{product: floorName}) {
		return o.checkFloor()
	}
	return nil
}

// start installs the cluster's system and starts its brokers. Those of the floor start with each topic.
func (c *cluster) start(ctx context.Context) error {
	switch c.name {
	case kafkaName:
		return c.startKafka(ctx)
	case teralogName:
		return c.startTeralog(ctx)
	}
	return c.installFloor(ctx)
}
