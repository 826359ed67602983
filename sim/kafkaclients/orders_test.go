package kafkaclients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
)

const examplesDir = "../../docs/examples"

// A shop sends events to the order services of docs/examples, and reads their database.
type shop struct {
	*trial
	db     string
	orders int // created so far
}

// TestOrderServices starts the services with the commands of their README. Each first runs
// alone, so that it meets every case, and cancels time-outs that another has scheduled.
func TestOrderServices(t *testing.T) {
	require(t, "java", "mvn", "uv")
	s := &shop{trial: startTrial(t), db: t.TempDir()}
	s.teralog("", "cluster apply "+examplesDir+"/orders.conf")
	s.teralog(password, "user passwd fulfilment --password-file -")
	_, refusal, _ := s.try("paid\n", binary, "produce", "orders", "--auth-user", "fulfilment", "--auth-password-file", s.file(password))
	s.contains(refusal, "DENIED")
	s.env = append(s.env, "ORDERS_BROKERS="+s.native, "ORDERS_KAFKA_BROKERS="+s.bootstrap,
		"ORDERS_CA="+s.ca, "ORDERS_PASSWORD="+password, "ORDERS_DB="+s.db)
	commands := slices.Collect(strings.Lines(s.blocks("examples/README.md")[0].text))
	s.equal("services", len(commands), 3)

	var open []string
	for _, command := range commands {
		t.Log(command)
		log := s.file()
		service := s.startShell(examplesDir, log, command)
		s.pay(open)
		s.retry(log)
		s.everyOutcome(func() {})
		s.unknownEvents()
		open = s.create("created 1h")
		s.awaitState(open, "open")
		s.awaitTimeouts(open)
		s.must(syscall.Kill(-service.Process.Pid, syscall.SIGTERM))
		service.Wait()
	}

	t.Log("all together")
	var logs []string
	for _, command := range commands {
		log := s.file()
		logs = append(logs, log)
		s.startShell(examplesDir, log, command)
	}
	s.pay(open)
	s.awaitWorkOfAll(logs)
	s.everyOutcome(func() { s.must(s.nodes[0].Process.Kill()) })
	s.awaitWorkOfAll(logs)
	s.checkPartitions()
}

// everyOutcome takes orders along every path, and calls fault while they are under way.
func (s *shop) everyOutcome(fault func()) {
	s.setCountries("DE\n")
	open := s.create("created 1h")
	s.awaitTimeouts(open)
	unpaid := s.create("created 1s")
	blocked := s.create("created 1h", "paid", "packed NZ", "delivered")
	repeated := s.create("created 1h", "created 1h", "paid", "timeout", "paid", "packed DE", "delivered")
	early := s.create("delivered", "paid", "created 1h", "packed DE")
	fault()

	s.awaitState(early, "closed")
	s.awaitState(repeated, "closed")
	s.awaitState(unpaid, "expired")
	s.send(unpaid, "paid")
	s.awaitState(unpaid, "refunded")
	s.pay(open)

	s.awaitLetters(strings.Repeat("packed NZ\n", len(blocked)))
	s.awaitState(blocked, "paid")
	for _, order := range blocked {
		s.equal("a delivery that has passed the letter", strings.Contains(s.readFile(filepath.Join(s.db, order)), "delivered"), false)
	}
	s.setCountries("DE\nNZ\n")
	s.teralog("", "dlq redrive fulfilment --yes")
	s.awaitState(blocked, "closed")
	s.awaitLetters("")
}

// unknownEvents checks that an event which the service does not understand stops its order.
func (s *shop) unknownEvents() {
	cancelled := s.create("created 1h", "paid", "cancelled", "packed DE")
	s.awaitLetters(strings.Repeat("cancelled\n", len(cancelled)))
	s.awaitState(cancelled, "paid")
	s.teralog("", "dlq discard fulfilment --yes")
	s.awaitState(cancelled, "shipped")

	malformed := s.create("created PT30M")
	s.awaitLetters(strings.Repeat("created PT30M\n", len(malformed)))
	s.teralog("", "dlq discard fulfilment --yes")
	s.awaitLetters("")
}

// retry checks that an event outlasts a failure of the database.
func (s *shop) retry(log string) {
	s.must(os.RemoveAll(filepath.Join(s.db, "countries.txt")))
	orders := s.create("created 1h", "paid", "packed DE")
	s.eventually("a failure", func() bool { return strings.Contains(s.readFile(log), "packed DE failed") })
	s.setCountries("DE\n")
	s.awaitState(orders, "shipped")
}

// awaitWorkOfAll creates orders until each service has handled a further event.
func (s *shop) awaitWorkOfAll(logs []string) {
	for _, log := range logs {
		before := len(s.readFile(log))
		for !strings.Contains(s.readFile(log)[before:], " -> ") {
			s.pay(s.create("created 1h"))
		}
	}
}

// create sends the events for each of twelve new orders.
func (s *shop) create(values ...string) (orders []string) {
	for range 12 {
		s.orders++
		orders = append(orders, fmt.Sprintf("order-%05d", s.orders))
	}
	s.send(orders, values...)
	return orders
}

func (s *shop) send(orders []string, values ...string) {
	s.teralog(events(orders, values...), "produce orders -K:")
}

// pay pays all the open orders, which must cancel their time-outs.
func (s *shop) pay(open []string) {
	s.send(open, "paid")
	s.awaitState(open, "paid")
	s.awaitTimeouts(nil)
}

func (s *shop) setCountries(text string) {
	s.must(os.Rename(s.file(text), filepath.Join(s.db, "countries.txt")))
}

func (s *shop) awaitState(orders []string, want string) {
	s.Helper()
	for _, order := range orders {
		s.eventually(order+" to be "+want, func() bool {
			text, _ := os.ReadFile(filepath.Join(s.db, order))
			return strings.HasPrefix(string(text), want+"\n")
		})
	}
}

// awaitTimeouts waits until exactly these orders have a pending time-out.
func (s *shop) awaitTimeouts(orders []string) {
	s.Helper()
	s.eventually(fmt.Sprint("the time-outs ", orders), func() bool {
		pending := regexp.MustCompile(`order-\d+`).FindAllString(s.teralog("", "delay ls orders"), -1)
		slices.Sort(pending)
		return slices.Equal(slices.Compact(pending), orders) // a repeated event may schedule a second one
	})
}

func (s *shop) awaitLetters(values string) {
	s.Helper()
	s.eventually(fmt.Sprintf("the dead letters %q", values), func() bool {
		got, _, err := s.try("", binary, "dlq", "peek", "fulfilment", "-o", "raw")
		return err == nil && got == values
	})
}
