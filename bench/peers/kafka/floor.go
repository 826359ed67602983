package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/teralog/teralog/bench/peers/measure"
)

func (o options) floorBinary() string { return filepath.Join(o.dir, "floor") }

func (o options) installFloor(ctx context.Context) error {
	_, _, err := measure.Drive(ctx, "go", "build", "-o", o.floorBinary(), "./floor")
	return err
}

// checkFloor returns an error unless the floor can serve all that is asked for.
func (o options) checkFloor() error {
	if o.replicas != 3 {
		return errors.New("the floor needs -replicas 3")
	}
	for _, l := range o.loads {
		if l.scene != plain {
			return fmt.Errorf("the floor cannot serve the load %s: it has no transactions, groups, recovery or replica moves", l.name)
		}
	}
	return nil
}

// withFloor is withTopic for the floor. That has a single topic, so its brokers run only as long as f.
func (c *cluster) withFloor(ctx context.Context, spec kmsg.CreateTopicsRequestTopic, f func(topic string) error) error {
	defer func() {
		c.stop()
		for i := range c.replicas {
			os.RemoveAll(c.dataDir(i))
		}
		*c = cluster{options: c.options, name: c.name}
	}()
	c.chooseAddresses()
	c.startBroker = func(_ context.Context, i int) error {
		return c.spawn(c.floorBinary(), "-node", fmt.Sprint(i), "-servers", strings.Join(c.seeds, ","), "-dir", c.dataDir(i),
			"-partitions", fmt.Sprint(spec.NumPartitions))
	}
	if err := c.growTo(ctx, c.replicas); err != nil {
		return err
	}
	if err := f("load"); err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}
