package protocol

import (
	"bytes"
	"fmt"
	"math/rand"
	"reflect"
	"slices"
	"testing"
)

// randomize sets every field below v, so that a field which a codec lacks is noticed.
func randomize(v reflect.Value, rnd *rand.Rand) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			randomize(v.Field(i), rnd)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), rnd.Intn(4), 4))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			randomize(v.Index(i), rnd)
		}
	case reflect.String:
		v.SetString([]string{"", "a", "orders"}[rnd.Intn(3)])
	case reflect.Bool:
		v.SetBool(rnd.Intn(2) == 0)
	case reflect.Uint8, reflect.Uint32:
		v.SetUint(uint64(rnd.Intn(3) * 100))
	default:
		v.SetInt(int64(rnd.Uint64()))
	}
}

func random[M any](rnd *rand.Rand) *M {
	m := new(M)
	randomize(reflect.ValueOf(m).Elem(), rnd)
	return m
}

func formats(key Key) (all []Format) {
	for v := APIs[key].MinVersion; v <= APIs[key].MaxVersion; v++ {
		all = append(all, Header{Key: key, Version: v}.Format())
	}
	return all
}

// compareDecoding checks got and err, the result of decoding b, against the reflective codec.
func compareDecoding[M any](t *testing.T, b []byte, f Format, got *M, err error) {
	t.Helper()
	want := new(M)
	if wantErr := Decode(b, want, f); err != wantErr {
		t.Fatalf("%T in version %d, %x: got %v, want %v", got, f.Version, b, err, wantErr)
	}
	if err == nil && fmt.Sprint(got) != fmt.Sprint(want) {
		t.Fatalf("version %d, %x: got %+v, want %+v", f.Version, b, got, want)
	}
}

func compareEncoding(t *testing.T, m any, f Format) {
	t.Helper()
	got, want := Encoder{format: f}, Encoder{format: f}
	got.message(m)
	want.declared(m)
	if !bytes.Equal(got.Bytes, want.Bytes) || !slices.Equal(got.Splices, want.Splices) {
		t.Fatalf("%+v: got %v, want %v", m, got, want)
	}
}

func TestProduceAndFetchMatchTheirDeclarations(t *testing.T) {
	rnd := rand.New(rand.NewSource(1))
	variants := func(b []byte) [][]byte {
		damaged := slices.Clone(b)
		damaged[rnd.Intn(len(b))] = byte(rnd.Intn(5) - 1)
		tagged := slices.Concat(b[:len(b)-1], []byte("\x01\x07\x03tag"))
		return [][]byte{b, damaged, tagged, b[:rnd.Intn(len(b))]}
	}
	var produce ProduceDecoder
	var fetch FetchDecoder
	for range 40 {
		for _, f := range formats(Produce) {
			compareEncoding(t, random[ProduceResponse](rnd), f)
			for _, b := range variants(Marshal(random[ProduceRequest](rnd), f)) {
				compareDecoding(t, b, f, &produce.Request, produce.Decode(b, f))
			}
		}
		for _, f := range formats(Fetch) {
			compareEncoding(t, random[FetchResponse](rnd), f)
			for _, b := range variants(Marshal(random[FetchRequest](rnd), f)) {
				compareDecoding(t, b, f, &fetch.Request, fetch.Decode(b, f))
			}
		}
	}
}

// FuzzProduceAndFetch reads its input as each message in each version, with decoders that are reused.
func FuzzProduceAndFetch(f *testing.F) {
	rnd := rand.New(rand.NewSource(1))
	for _, format := range formats(Fetch) {
		f.Add(Marshal(random[ProduceRequest](rnd), format))
		f.Add(Marshal(random[ProduceResponse](rnd), format))
		f.Add(Marshal(random[FetchRequest](rnd), format))
		f.Add(Marshal(random[ReceivedFetch](rnd), format))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		var produce ProduceDecoder
		for _, f := range formats(Produce) {
			compareDecoding(t, b, f, &produce.Request, produce.Decode(b, f))
			if m := new(ProduceResponse); Decode(b, m, f) == nil {
				compareEncoding(t, m, f)
			}
		}
		var fetch FetchDecoder
		for _, f := range formats(Fetch) {
			compareDecoding(t, b, f, &fetch.Request, fetch.Decode(b, f))
			if m := new(FetchResponse); Decode(b, m, f) == nil {
				compareEncoding(t, m, f)
			}
		}
	})
}
