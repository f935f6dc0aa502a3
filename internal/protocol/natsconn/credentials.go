package natsconn

import (
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/coordd/coordd/internal/base/files"
)

// Reader returns the contents of a file.
type Reader func(path string) ([]byte, error)

// Credentials returns the connection option for a credentials file, which holds a JWT and its key.
func Credentials(path string, read Reader) (nats.Option, error) {
	if pair, err := loadKey(path, read); err != nil {
		return nil, err
	} else {
		pair.Wipe()
	}
	return nats.UserJWT(func() (string, error) {
		text, err := read(path)
		if err != nil {
			return "", err
		}
		return nkeys.ParseDecoratedJWT(files.DecodeText(text))
	}, signer(path, read)), nil
}

// NKey returns the connection option for an NKey seed file.
func NKey(path string, read Reader) (nats.Option, error) {
	pair, err := loadKey(path, read)
	if err != nil {
		return nil, err
	}
	defer pair.Wipe()
	public, err := pair.PublicKey()
	if err != nil {
		return nil, err
	}
	return nats.Nkey(public, signer(path, read)), nil
}

func signer(path string, read Reader) nats.SignatureHandler {
	return func(nonce []byte) ([]byte, error) {
		pair, err := loadKey(path, read)
		if err != nil {
			return nil, err
		}
		defer pair.Wipe()
		return pair.Sign(nonce)
	}
}

func loadKey(path string, read Reader) (nkeys.KeyPair, error) {
	text, err := read(path)
	if err != nil {
		return nil, err
	}
	pair, err := nkeys.ParseDecoratedNKey(files.DecodeText(text))
	if err != nil {
		return nil, fmt.Errorf("no NKey seed in %s: %w", path, err)
	}
	if public, err := pair.PublicKey(); err != nil || !nkeys.IsValidPublicUserKey(public) {
		return nil, errors.Join(fmt.Errorf("%s contains an account or operator seed, not a user seed", path), err)
	}
	return pair, nil
}
