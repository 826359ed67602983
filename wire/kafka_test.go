package wire

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/klauspost/compress/snappy"
)

func TestCombineCRC(t *testing.T) {
	data := make([]byte, 1<<24+300)
	rand.NewChaCha8([32]byte{}).Read(data)
	for _, n := range []int{0, 1, 255, 256, 257, 65535, 65536, 1_000_003, 1<<24 + 1} {
		if got, want := combineCRC(crcOf(data[:40]), crcOf(data[40:40+n]), uint32(n)), crcOf(data[:40+n]); got != want {
			t.Errorf("%d bytes: %#x, want %#x", n, got, want)
		}
	}
}

// sealKafka sets the length and the CRC of a Kafka batch.
func sealKafka(k []byte) []byte {
	binary.BigEndian.PutUint32(k[kafkaLength:], uint32(len(k)-kafkaLeaderEpoch))
	binary.BigEndian.PutUint32(k[kafkaCRC:], crcOf(k[kafkaAttributes:]))
	return k
}

func toKafka(b Batch) []byte { return append(b.AppendKafkaHeader(nil), b[HeaderSize:]...) }

func convertCopy(k []byte, d *Decoder) (Batch, error) {
	return FromKafka(append(make([]byte, HeaderSize-KafkaHeaderSize), k...), PartitionID{Topic: 1024}, d)
}

// kafkaSamples returns the same records as Kafka batches in every codec.
func kafkaSamples(t testing.TB) map[Codec][]byte {
	plain := sample(t, BuilderOptions{})
	records := plain[HeaderSize:]
	with := func(c Codec, section []byte) []byte {
		k := append(plain.AppendKafkaHeader(nil), section...)
		k[kafkaAttributes+1] = byte(c)
		return sealKafka(k)
	}
	xerial := []byte(xerialMagic + "\x00\x00\x00\x01\x00\x00\x00\x01")
	for chunk := range slices.Chunk(records, 50) {
		block := snappy.Encode(nil, chunk)
		xerial = append(binary.BigEndian.AppendUint32(xerial, uint32(len(block))), block...)
	}
	lz4 := binary.LittleEndian.AppendUint32([]byte("\x04\x22\x4d\x18\x60\x40\x82"), 1<<31|uint32(len(records)))
	all := map[Codec][]byte{Xerial: with(Snappy, xerial), LZ4: with(LZ4, slices.Concat(lz4, records, make([]byte, 4)))}
	for _, c := range []Codec{None, Gzip, Snappy, Zstd} {
		all[c] = with(c, sample(t, BuilderOptions{Codec: c})[HeaderSize:])
	}
	return all
}

func TestKafkaBatchRoundTrip(t *testing.T) {
	var d Decoder
	want, _ := collect(&d, sample(t, BuilderOptions{}))
	for codec, k := range kafkaSamples(t) {
		b, err := convertCopy(k, &d)
		if err != nil || b.Verify() != nil || b.Codec() != codec {
			t.Fatalf("%v: %v", codec, err)
		}
		if got, err := collect(&d, b); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%v: records %v, %v", codec, got, err)
		}
		if !bytes.Equal(toKafka(b), k) {
			t.Errorf("%v: the batch changed on its way back", codec)
		}
		if _, err := convertCopy(k, &Decoder{MaxRecords: b.RecordsLength() - 1}); codec != None && CodeOf(err) != CodeTooLarge {
			t.Errorf("%v above the decompression limit: %v", codec, err)
		}
	}
}

func TestFromKafkaChecksHeader(t *testing.T) {
	good := kafkaSamples(t)[None]
	f := func(at int, with string, want Code) Batch {
		t.Helper()
		k := slices.Clone(good)
		copy(k[at:], with)
		if at != kafkaCRC && at != kafkaLength {
			sealKafka(k)
		}
		b, err := convertCopy(k, new(Decoder))
		if CodeOf(err) != want {
			t.Fatalf("%v, want %v", err, want)
		}
		return b
	}

	f(kafkaMagic, "\x01", CodeInvalidBatch)
	f(kafkaLength, "\x01", CodeInvalidBatch)
	f(kafkaCRC, "crc", CodeCorruptBatch)
	f(kafkaAttributes, "\x00\x05", CodeUnsupported)
	f(kafkaAttributes, "\x00\x20", CodeInvalidBatch) // a forged marker
	f(kafkaRecordCount, "\x00\x00\x00\x02", CodeInvalidBatch)
	f(KafkaHeaderSize, "\x03", CodeInvalidBatch)
	if b := f(kafkaBaseTime+8, "\x00\x00\x00\x00", CodeOK); b.MaxTime() != sample(t, BuilderOptions{}).MaxTime() {
		t.Errorf("an understated maxTime became %d", b.MaxTime())
	}
	if _, epoch, seq := f(kafkaProducerID, "\xff\xff\xff\xff\xff\xff\xff\xff\x00\x00", CodeOK).Producer(); epoch != -1 || seq != -1 {
		t.Errorf("without a producer id: epoch %d, sequence %d", epoch, seq)
	}
}

func FuzzFromKafka(f *testing.F) {
	for _, k := range kafkaSamples(f) {
		f.Add(k)
	}
	d := Decoder{MaxRecords: 1 << 16}
	f.Fuzz(func(t *testing.T, k []byte) {
		if len(k) >= KafkaHeaderSize {
			k = sealKafka(slices.Clone(k))
		}
		if b, err := convertCopy(k, &d); err == nil {
			if records, err := collect(&d, b); err != nil || b.Verify() != nil || len(records) != b.Count() {
				t.Fatalf("accepted, but %d of %d records are readable: %v", len(records), b.Count(), err)
			}
		}
	})
}

func TestSubsetsKeepTheirCodec(t *testing.T) {
	var d Decoder
	for codec, k := range kafkaSamples(t) {
		b, err := convertCopy(k, &d)
		if err != nil {
			t.Fatal(err)
		}
		all, _ := collect(&d, b)
		for first := 1; first < len(all); first++ {
			trimmed, errTrim := b.AppendTrimmed(nil, Offset(first))
			keep := make([]bool, len(all))
			for i := range keep {
				keep[i] = i >= first
			}
			collect(&d, b)
			compacted, errCompact := b.AppendCompacted(nil, &d, keep)
			if errTrim != nil || errCompact != nil {
				t.Fatal(errTrim, errCompact)
			}
			for _, subset := range []Batch{trimmed, compacted} {
				got, err := collect(&d, subset)
				if subset.Verify() != nil || err != nil || subset.Codec() != codec || !reflect.DeepEqual(got, all[first:]) {
					t.Errorf("%v from record %d: codec %v, records %v, %v", codec, first, subset.Codec(), got, err)
				}
			}
		}
	}
}

func TestConversionOfRecordsThatDoNotShrink(t *testing.T) {
	var d Decoder
	noise := make([]byte, 300_000)
	rand.NewChaCha8([32]byte{}).Read(noise)
	for _, n := range []int{0, 1, 100, xerialBlockBytes, len(noise)} {
		builder := NewBuilder(BuilderOptions{Topic: FirstUserTopic})
		builder.Add(0, nil, noise[:n], nil)
		buf, _ := builder.Build()
		b := Batch(buf.B)
		for _, codec := range []Codec{Gzip, Snappy, LZ4, Zstd, Xerial, None} {
			var err error
			if b, err = b.AppendConverted(nil, &d, codec); err != nil || b.Verify() != nil || b.Codec() != codec {
				t.Fatalf("%d bytes to %v: %v", n, codec, err)
			}
		}
		if !bytes.Equal(b, buf.B) {
			t.Errorf("%d bytes have changed", n)
		}
	}
}
