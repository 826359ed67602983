package integration

import (
	"maps"
	"reflect"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"unsafe"

	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/mem"
)

// A census counts the objects and the entries of maps and slices that can be reached from a value, by
// the field that leads to them. It does not look into functions and channels. Nothing else may run meanwhile.
type census struct {
	counts map[string]int
	seen   map[censusObject]bool
}

type censusObject struct {
	at unsafe.Pointer
	of reflect.Type
}

func takeCensus(root any) map[string]int {
	c := census{map[string]int{}, map[censusObject]bool{}}
	c.visit(reflect.ValueOf(root), "")
	return c.counts
}

// outsideBroker matches the types of the test's surroundings, and those with the runtime's state.
var outsideBroker = regexp.MustCompile(`^(vfs\.[Mm]em|rpc\.[Mm]em|(testing|testcluster|inproc|sync|time|slog|net|reflect)\.)`)

func (c census) visit(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Interface:
		c.visit(v.Elem(), field)
	case reflect.Pointer:
		if c.first(v) {
			if v.Elem().Kind() == reflect.Struct {
				c.counts[v.Type().String()]++
			}
			c.visit(v.Elem(), field)
		}
	case reflect.Map:
		if c.first(v) {
			c.counts[field] += v.Len()
			for key, value := range v.Seq2() {
				c.visit(key, field)
				c.visit(value, field)
			}
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 || v.Kind() == reflect.Slice && !c.first(v) {
			return
		}
		c.counts[field] += v.Len()
		for _, element := range v.Seq2() {
			c.visit(element, field)
		}
	case reflect.Struct:
		c.visitStruct(v, field)
	}
}

func (c census) first(v reflect.Value) bool {
	object := censusObject{v.UnsafePointer(), v.Type()}
	known := c.seen[object]
	c.seen[object] = true
	return !known && !v.IsNil()
}

func (c census) visitStruct(v reflect.Value, field string) {
	switch name := v.Type().String(); {
	case name == "syncmap.Map":
		for key, value := range (*syncmap.Map)(v.Addr().UnsafePointer()).Range {
			c.counts[field]++
			c.visit(reflect.ValueOf(key), field)
			c.visit(reflect.ValueOf(value), field)
		}
	case strings.HasPrefix(name, "atomic.Pointer["): // its first field is an empty array of the pointer type
		target := reflect.NewAt(v.Type().Field(0).Type.Elem().Elem(), v.FieldByName("v").UnsafePointer())
		// Chance decides when cores contend for a counter and split it, so every counter counts as split.
		if target.IsNil() && strings.HasPrefix(field, "mem.shards[") {
			target = reflect.New(target.Type().Elem())
		}
		c.visit(target, field)
	case !outsideBroker.MatchString(name):
		for i := range v.NumField() {
			c.visit(v.Field(i), name+"."+v.Type().Field(i).Name)
		}
	}
}

func TestCensus(t *testing.T) {
	type holder struct {
		direct map[int]bool
		shared syncmap.Map
		hidden atomic.Pointer[[]int]
		self   *holder
	}
	h := &holder{direct: map[int]bool{1: true}}
	h.shared.Store(1, []int{1})
	h.hidden.Store(&[]int{1, 2, 3})
	h.self = h
	name := reflect.TypeFor[holder]().String()
	want := map[string]int{"*" + name: 1, name + ".direct": 1, name + ".shared": 2, name + ".hidden": 3}
	if got := takeCensus(h); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCensusIgnoresContention(t *testing.T) {
	var l mem.Latency
	before := takeCensus(&l)
	array := reflect.ValueOf(&l).Elem().FieldByName("shards").FieldByName("array")
	shards := reflect.New(array.Type().Field(0).Type.Elem().Elem())
	*(*unsafe.Pointer)(array.FieldByName("v").Addr().UnsafePointer()) = shards.UnsafePointer() // as contention does
	if after := takeCensus(&l); !maps.Equal(after, before) {
		t.Errorf("a split changed the census from %v to %v", before, after)
	}
}
