package trace

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/wire"
)

// A Parent is the span of a client. The zero value starts a new trace.
type Parent struct {
	TraceID, SpanID string // lower-case hexadecimal
	Sampled         bool
}

var traceparent = regexp.MustCompile(`^([0-9a-f]{2})-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})(-|$)`)

// ParseParent reads a W3C traceparent header. An invalid one gives the zero Parent.
func ParseParent(header []byte) Parent {
	m := traceparent.FindStringSubmatch(string(header[:min(len(header), 56)]))
	if m == nil || m[1] == "ff" || m[1] == "00" && m[5] != "" || strings.Trim(m[2], "0") == "" || strings.Trim(m[3], "0") == "" {
		return Parent{}
	}
	flags, _ := strconv.ParseUint(m[4], 16, 8)
	return Parent{m[2], m[3], flags&1 == 1}
}

// A Stage is a period of monotonic time.
type Stage struct {
	Name       string
	Start, End time.Duration
}

// A Span is the broker's work on one partition of a request.
type Span struct {
	Stage
	Parent    Parent
	Topic     string
	Partition int32
	Offset    wire.Offset
	Bytes     int64
	Code      wire.Code
	Stages    []Stage // become child spans
}

type object = map[string]any

func stringAttribute(key, value string) object {
	return object{"key": key, "value": object{"stringValue": value}}
}

func intAttribute(key string, value int64) object {
	return object{"key": key, "value": object{"intValue": strconv.FormatInt(value, 10)}}
}

func newID() string { return fmt.Sprintf("%016x", rand.Uint64()|1) }

// Values of OTLP's enumerations.
const (
	kindInternal = 1
	kindServer   = 2
	statusError  = 2
)

// appendOTLP appends s and its stages. epoch is the wall time of monotonic time 0.
func (s *Span) appendOTLP(dst []object, epoch time.Time) []object {
	traceID := cmp.Or(s.Parent.TraceID, newID()+newID())
	encode := func(stage Stage, parent any, kind int) object {
		return object{
			"traceId": traceID, "spanId": newID(), "parentSpanId": parent, "name": stage.Name, "kind": kind,
			"startTimeUnixNano": strconv.FormatInt(epoch.Add(stage.Start).UnixNano(), 10),
			"endTimeUnixNano":   strconv.FormatInt(epoch.Add(max(stage.Start, stage.End)).UnixNano(), 10),
		}
	}
	root := encode(s.Stage, s.Parent.SpanID, kindServer)
	root["attributes"] = []object{
		stringAttribute("messaging.system", "teralog"), stringAttribute("messaging.destination.name", s.Topic),
		stringAttribute("messaging.destination.partition.id", fmt.Sprint(s.Partition)),
		intAttribute("teralog.offset", int64(s.Offset)), intAttribute("teralog.bytes", s.Bytes),
	}
	if s.Code != wire.CodeOK {
		root["status"] = object{"code": statusError, "message": s.Code.Error()}
	}
	for _, stage := range s.Stages {
		dst = append(dst, encode(stage, root["spanId"], kindInternal))
	}
	return append(dst, root)
}
