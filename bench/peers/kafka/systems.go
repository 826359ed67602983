package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// The names of the systems, as the report shows them.
const (
	kafkaName   = "Kafka"
	teralogName = "Teralog"
	floorName   = "Floor"
)

// parseSystems returns the comma-separated systems in the order of the report's columns.
func parseSystems(list string) ([]string, error) {
	all := []string{kafkaName, teralogName, floorName}
	chosen := map[string]bool{}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(all, func(s string) bool { return strings.EqualFold(s, strings.TrimSpace(name)) })
		if i < 0 {
			return nil, fmt.Errorf("there is no system %q", name)
		}
		chosen[all[i]] = true
	}
	return slices.DeleteFunc(all, func(s string) bool { return !chosen[s] }), nil
}

// checkSystems returns an error if a system cannot run the loads.
func (o options) checkSystems() error {
	if (o.loads == nil || o.queue > 0) && !slices.Equal(o.systems, []string{kafkaName, teralogName}) {
		return errors.New("-systems needs -loads: bulk transfers and -queue always compare Kafka with Teralog")
	}
	if slices.Contains(o.systems, floorName) {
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
