package ops

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A rule inspects one type of request or command.
type rule struct {
	takes reflect.Type
	run   func(*check, any)
}

func on[T any](f func(*check, T)) rule {
	return rule{reflect.TypeFor[T](), func(c *check, v any) { f(c, v.(T)) }}
}

// checkedLater marks a request whose resources the data plane or the row's command names.
var checkedLater = on(func(*check, wire.Message) {})

// A check collects what a rule finds in one request or command.
type check struct {
	op    *Operation
	who   *admission.Caller
	image *coord.Image

	needs        security.Permissions
	unknownTopic bool               // the image lacks a topic id; check again with current metadata
	gone         error              // the response if it is unknown even then, and no other right is needed
	filter       func(wire.Message) // removes from the response what the caller may not see
	record       *wire.AuditRecord  // committed before a request runs, or together with a command
}

// apply runs one of op's rules on v.
func (op *Operation) apply(r rule, who *admission.Caller, image *coord.Image, v any) *check {
	c := &check{op: op, who: who, image: image}
	if op.Needs.Cluster != 0 {
		c.need(cluster, "")
	}
	if r.run != nil {
		r.run(c, v)
	}
	return c
}

// authorize returns the first denial.
func (c *check) authorize() error {
	if c.op.Superuser && c.who.Restricted() {
		_ = c.who.Guard.Deny(c.who, c.op.Needs.Cluster, cluster, "") // records the denial
		return wire.Errorf(wire.CodeDenied, "only a superuser may run `%s`", strings.ReplaceAll(c.op.Name, ".", " "))
	}
	return c.needs.Check(c.who)
}

// need asks for the row's right on a resource.
func (c *check) need(kind wire.ResourceType, name string) { c.also(c.op.Needs.On(kind), kind, name) }

// also asks for a further right, which the row's Note explains.
func (c *check) also(op wire.Op, kind wire.ResourceType, name string) {
	c.needs = append(c.needs, security.Permission{Op: op, Type: kind, Name: name})
}

// needTopic is need for a topic id, and returns the topic's name.
func (c *check) needTopic(id wire.TopicID) string {
	t := c.image.TopicByID(id)
	if t == nil {
		c.unknownTopic = true
		return fmt.Sprint(id)
	}
	c.need(topic, t.Name)
	return t.Name
}

// needPartition is needTopic for a request that needs no other permission.
func (c *check) needPartition(id wire.PartitionID) string {
	name := c.needTopic(id.Topic)
	if c.unknownTopic {
		_, c.gone = c.image.Resolve(id)
	}
	return name
}

// audit sets the audit record. kind is a wire.ResourceType, or the name of another kind.
func (c *check) audit(kind any, name, format string, args ...any) {
	detail := strings.TrimSpace(fmt.Sprintf(format, args...))
	c.record = &wire.AuditRecord{Action: c.op.Audit, ResourceType: fmt.Sprint(kind), Resource: name, Detail: detail}
}

func filter[R wire.Message](c *check, f func(R)) {
	if c.who.Restricted() {
		c.filter = func(m wire.Message) { f(m.(R)) }
	}
}

func (c *check) hides(t wire.ResourceType, name string) bool {
	return !c.who.May(wire.OpDescribe, t, name)
}

func (c *check) hidesTopic(op wire.Op, id wire.TopicID) bool {
	t := c.image.TopicByID(id)
	return t == nil || !c.who.May(op, topic, t.Name)
}

// without returns a filtered copy, because a response may share slices with its coordinator.
func without[T any](s []T, hidden func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(s), hidden)
}

func topicName(image *coord.Image, id wire.TopicID) string {
	if t := image.TopicByID(id); t != nil {
		return t.Name
	}
	return fmt.Sprint(id)
}
