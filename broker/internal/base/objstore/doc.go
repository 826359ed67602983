// Package objstore stores immutable objects in an S3 bucket or a directory.
//
// An object whose name ends in ".enc-" and the id of a key is encrypted and authenticated
// with that key (cipher.go). Writers choose such names with KeyID.Name. Offsets and listed
// sizes are those of the data, so readers need not know. Names are relative to the store's
// URL, so a copy of a whole store stays readable.
//
// The S3 client takes credentials from the standard AWS variables and files. It
// contacts a container's or an instance's metadata service only if
// Config.Credentials names it.
package objstore
