// Package avro turns Avro binary data into JSON for people to read. It follows
// the Avro 1.12 specification, but does not write Avro's own JSON encoding:
//
//	union                      the value of its branch, or {"Branch":value} if two branches look alike
//	float, double              a number, "NaN", "Infinity" or "-Infinity"
//	bytes, fixed               a base64 string
//	decimal, big-decimal       "-12.30"
//	uuid                       "123e4567-e89b-12d3-a456-426614174000"
//	date                       "2026-01-31"
//	time-*                     "10:00:00.123", with 3 or 6 digits
//	timestamp-*                "2026-01-31T10:00:00.123Z", with 3, 6 or 9 digits
//	local-timestamp-*          the same without the Z
//	duration                   {"months":1,"days":2,"milliseconds":3}
//
// The types of Kafka Connect and Debezium look like the logical types that they correspond to.
//
// A date outside the years 1 to 9999, or a time outside a day, is shown as its
// number. Neither schemas nor data are trusted: fixed limits bound the time and
// memory that one schema or record can take.
package avro
