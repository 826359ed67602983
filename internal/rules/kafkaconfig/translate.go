package kafkaconfig

import (
	"math"
	"slices"

	"github.com/teralog/teralog/wire"
)

// The longest values, in bytes. The limit for lists is Kafka's.
const maxValueBytes, maxListBytes = 64, math.MaxInt16

// Check returns INVALID_SETTING unless s takes the value.
func (s *Setting) Check(value string) error {
	if len(value) > maxListBytes || len(value) > maxValueBytes && s.Type != List {
		return wire.Errorf(wire.CodeInvalidSetting, "the value of %s is too long, with %d bytes", s.Name, len(value))
	}
	if !s.valid(value) {
		return wire.Errorf(wire.CodeInvalidSetting, "%s takes %s, not %.40q", s.Name, s.takes, value)
	}
	return nil
}

// Translate replaces Kafka's settings by the native ones that they amount to.
func Translate(settings []wire.Setting) ([]wire.Setting, error) {
	var native, overriding []wire.Setting
	for _, kv := range settings {
		s := Stored(kv.Key)
		if s == nil {
			native = append(native, kv)
			continue
		}
		if err := s.Check(kv.Value); err != nil {
			return nil, err
		}
		switch {
		case s.syncs(kv.Value):
			overriding = append(overriding, wire.Setting{Key: "flush", Value: "sync"})
		case s.Name == CleanupPolicy && kv.Value == "":
			overriding = append(overriding, wire.Setting{Key: "retention.age", Value: none}, wire.Setting{Key: "retention.bytes", Value: none})
		case s.Name == flushMillis && kv.Value == maxLong:
			kv.Value = "1000" // spelling out Kafka's default must not weaken ours
		}
		if s.Native != "" {
			native = append(native, wire.Setting{Key: s.Native, Value: convert(s.toNative, kv.Value)})
		}
	}
	for _, o := range overriding {
		native = append(slices.DeleteFunc(native, func(kv wire.Setting) bool { return kv.Key == o.Key }), o)
	}
	return native, nil
}

// syncs reports whether the value bounds the number of unflushed records. Only
// flush=sync keeps such a bound.
func (s *Setting) syncs(value string) bool {
	return s.Name == flushMessages && number(value) < math.MaxInt32
}

func convert(f func(string) string, value string) string {
	if f == nil {
		return value
	}
	return f(value)
}

// Without returns a copy of settings without those that a new value of key replaces.
func Without(settings []wire.Setting, key string) []wire.Setting {
	key = NativeKey(key)
	return slices.DeleteFunc(slices.Clone(settings), func(kv wire.Setting) bool {
		return NativeKey(kv.Key) == key || key == "flush" && kv.Key == Prefix+flushMessages
	})
}

// Ineffective returns those of a topic's stored settings that have no effect.
func Ineffective(settings []wire.Setting) (all []wire.Setting) {
	for _, kv := range settings {
		if s := Stored(kv.Key); s != nil && (s.Native == "" && !s.syncs(kv.Value) || s.Name == RemoteStorage) {
			all = append(all, kv)
		}
	}
	return all
}

// In returns the value that stored settings give s, in Kafka's form.
func (s *Setting) In(settings []wire.Setting) (value string, ok bool) {
	for _, kv := range settings {
		if kv.Key == s.Native {
			return convert(s.fromNative, kv.Value), true
		} else if Stored(kv.Key) == s {
			return kv.Value, true
		}
	}
	return "", false
}
