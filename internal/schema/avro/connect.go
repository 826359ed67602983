package avro

import (
	"fmt"
	"math"
	"strconv"
)

// variableScaleDecimal is the full name of Debezium's record for a decimal, and serves as its logical type.
const variableScaleDecimal = "io.debezium.data.VariableScaleDecimal"

// connectTimeTypes gives the logical type for a value of the attribute connect.name.
// Debezium's timestamps come from columns without a time zone.
var connectTimeTypes = map[string]string{
	"org.apache.kafka.connect.data.Date":      "date",
	"org.apache.kafka.connect.data.Time":      "time-millis",
	"org.apache.kafka.connect.data.Timestamp": "timestamp-millis",
	"io.debezium.time.Date":                   "date",
	"io.debezium.time.Time":                   "time-millis",
	"io.debezium.time.MicroTime":              "time-micros",
	"io.debezium.time.NanoTime":               "time-nanos",
	"io.debezium.time.Timestamp":              "local-timestamp-millis",
	"io.debezium.time.MicroTimestamp":         "local-timestamp-micros",
	"io.debezium.time.NanoTimestamp":          "local-timestamp-nanos",
}

// durationPlaces gives the decimal places of a second that a duration counts in.
var durationPlaces = map[string]int{"io.debezium.time.MicroDuration": 6, "io.debezium.time.NanoDuration": 9}

// setConnectType applies the type that Kafka Connect's converter has noted in o, unless it is
// unknown or invalid for s.
func (s *Schema) setConnectType(o map[string]any) {
	name, _ := o["connect.name"].(string)
	switch {
	case timeTypes[connectTimeTypes[name]].kind == s.kind:
		s.logical = connectTimeTypes[name]
	case durationPlaces[name] > 0 && s.kind == "long":
		s.logical = name
	case name == "org.apache.kafka.connect.data.Decimal" && s.kind == "bytes":
		parameters, _ := o["connect.parameters"].(map[string]any)
		text, _ := parameters["scale"].(string)
		if scale, err := strconv.ParseInt(text, 10, 32); err == nil { // unlike Avro's, it may be negative
			s.logical, s.scale = "decimal", scale
		}
	case s.name == variableScaleDecimal && len(s.fields) == 2 && s.fields[0].is("scale", "int") && s.fields[1].is("value", "bytes"):
		s.logical = variableScaleDecimal
	}
}

func (f field) is(name, kind string) bool { return f.name == name && f.schema.kind == kind }

func (d *decoder) variableScaleDecimal() {
	scale := d.long()
	unscaled := d.take(d.long())
	if d.err == nil {
		d.out, d.err = appendDecimal(d.out, unscaled, scale)
	}
}

// appendSeconds appends v times 10^-places seconds, in the form of a Protobuf Duration.
func appendSeconds(dst []byte, v int64, places int) []byte {
	sign, magnitude := "", uint64(v)
	if v < 0 {
		sign, magnitude = "-", -magnitude
	}
	perSecond := uint64(math.Pow10(places))
	return fmt.Appendf(dst, `"%s%d.%0*ds"`, sign, magnitude/perSecond, places, magnitude%perSecond)
}
