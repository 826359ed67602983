package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"strings"

	"github.com/teralog/teralog/bench/peers/measure"
)

// java drives Kafka with its own client, through Load.java.
type java struct {
	loads   io.Writer
	results *bufio.Scanner
}

// startJava starts the client's JVM, which ends with ctx.
func startJava(ctx context.Context, c *cluster) (java, error) {
	cmd := exec.CommandContext(ctx, "java", c.jvm("Load.java", strings.Join(c.seeds, ","), fmt.Sprint(c.batchKiB<<10))...)
	cmd.Stderr = os.Stderr
	measure.Child(cmd)
	in, err1 := cmd.StdinPipe()
	out, err2 := cmd.StdoutPipe()
	return java{in, bufio.NewScanner(out)}, errors.Join(err1, err2, cmd.Start())
}

func (j java) produce(_ context.Context, l load) (outcome, error) { return j.run("produce", l) }
func (j java) consume(_ context.Context, l load) (outcome, error) { return j.run("consume", l) }

func (j java) run(verb string, l load) (o outcome, err error) {
	if _, err := fmt.Fprintln(j.loads, verb, l.topic, l.records, l.size, l.rate); err != nil {
		return o, err
	}
	for j.results.Scan() {
		if figures, ok := strings.CutPrefix(j.results.Text(), "result "); ok {
			_, err = fmt.Sscan(figures, &o.rate, &o.p50, &o.p99)
			return o, err
		}
		log.Print(j.results.Text())
	}
	return o, errors.New("the Java client has ended")
}
