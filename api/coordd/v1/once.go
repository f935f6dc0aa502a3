package coorddv1

// OnceMetadata is the entry in a hold's metadata that has the key of the job which is done under it.
const OnceMetadata = "once"
