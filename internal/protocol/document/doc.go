// Package document encodes and decodes the JSON and protobuf bodies that the NATS service, the HTTP
// API and the command line share.
//
// The JSON document of a message has every field, in protocol order, and no spaces, so equal
// responses produce equal documents. Decoding rejects unknown and duplicate fields.
package document
