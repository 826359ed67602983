package torture

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"
)

// kafkaTimeout is the request time-out of the Kafka clients. They notice a silent
// broker only by it, so it is added to their stall limit.
const kafkaTimeout = 5 * time.Second

// A kafkaLoad runs sim/kafkaclients/load as a child, because the main module
// depends on no Kafka client. That program describes the lines they exchange.
type kafkaLoad struct {
	program  string    // empty: none runs
	log      string    // the file for its standard error
	commands io.Writer // of the latest child
}

// start adds the child's streams to p, and ends it with p.
func (k *kafkaLoad) start(p *probes, nodes []*node) error {
	if k.program == "" {
		return nil
	}
	args, counters := []string{"-prefix", p.prefix + "kafka-", "-timeout", kafkaTimeout.String()}, map[string]*atomic.Int64{}
	add := func(workload string, client, partition int) {
		counters[fmt.Sprintf("%s %d %d", workload, client, partition)] = p.counter("kafka-"+workload,
			fmt.Sprintf("client %d, partition %d", client, partition), stallLimit+kafkaTimeout)
	}
	for client, n := range nodes {
		args = append(args, n.kafka)
		add("produce", client, client)
		for partition := range nodes {
			add("consume", client, partition)
			add("transact", client, partition)
		}
	}
	log, err := os.Create(k.log)
	if err != nil {
		return err
	}
	defer log.Close()
	child := exec.CommandContext(p.ctx, k.program, args...)
	child.Stderr = log
	progress, err := child.StdoutPipe()
	if err == nil {
		k.commands, err = child.StdinPipe()
	}
	if err == nil {
		err = child.Start()
	}
	if err != nil {
		return fmt.Errorf("start the Kafka load: %w", err)
	}
	p.running.Go(func() {
		for lines := bufio.NewScanner(progress); lines.Scan(); {
			if n := counters[lines.Text()]; n != nil {
				n.Add(1)
			}
		}
		p.fail(fmt.Errorf("the Kafka load ended (%v); see %s", child.Wait(), k.log))
	})
	return nil
}

// block keeps the running child from reaching addrs.
func (k *kafkaLoad) block(addrs []string) (err error) {
	if k.commands != nil {
		_, err = fmt.Fprintln(k.commands, strings.Join(addrs, "\n"))
	}
	return err
}
