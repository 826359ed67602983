package bench

import (
	"reflect"
	"slices"
	"testing"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/suite"
)

// jsonFields lists the paths, kinds and tags of everything that a type encodes.
func jsonFields(path string, t reflect.Type) []string {
	fields := []string{path + " " + t.Kind().String()}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice:
		fields = append(fields, jsonFields(path, t.Elem())...)
	case reflect.Struct:
		for f := range t.Fields() {
			if f.IsExported() {
				fields = append(fields, jsonFields(path+"."+f.Name+":"+f.Tag.Get("json"), f.Type)...)
			}
		}
	}
	return fields
}

func TestResultTypesMatch(t *testing.T) {
	f := func(public, twin any) {
		t.Helper()
		got, want := jsonFields("", reflect.TypeOf(twin)), jsonFields("", reflect.TypeOf(public))
		if !slices.Equal(got, want) {
			t.Errorf("%T has\n%q\nbut %T has\n%q", twin, got, public, want)
		}
	}

	f(Result{}, loadgen.Result{})
	f(Round{}, baseline.Round{})
	f(Row{}, suite.Row{})
}
