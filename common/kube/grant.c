#include "common/kube/grant.h"

#include <string.h>

#include "api/volume.h"

bool grant_names(const cJSON *grant, const char *namespace_, const char *account)
{
	json_for_each (to, json_at(grant, "metadata.deletionTimestamp") ? NULL : json_at(grant, "spec.to")) {
		const cJSON *accounts = json_at(to, "serviceAccounts");
		if (json_is(to, "namespace", namespace_) &&
		    (!json_first(accounts) || (account && json_lists(accounts, account))))
			return true;
	}
	return false;
}

bool grant_is_for_claims(const cJSON *grant)
{
	return json_is(grant, "spec.scope", "Claims");
}

bool grant_opens_dataset(const cJSON *grant)
{
	return json_at(grant, "spec.scope") ? !grant_is_for_claims(grant)
					    : json_number(grant, "status.observedGeneration") ==
						      json_number(grant, "metadata.generation");
}

bool grant_directory_is_private(const char *directory, const char *volume, const char *namespace_)
{
	if (*volume && strstr(directory, volume))
		return true;
	for (size_t len; *directory; directory += len + (directory[len] != 0)) {
		len = strcspn(directory, "/");
		if (len && len == strlen(namespace_) && memcmp(directory, namespace_, len) == 0)
			return true;
	}
	return false;
}

const char *grant_claim_directory(const cJSON *volume, const char *namespace_)
{
	const cJSON *attributes = json_at(volume, "spec.csi.volumeAttributes");
	const char *directory = json_text(attributes, VOLUME_SUB_PATH);

	return json_is(volume, "spec.csi.driver", VOLUME_DRIVER) &&
			       json_member(attributes, VOLUME_PROVISIONER) &&
			       json_is(volume, "status.phase", "Bound") &&
			       json_is(volume, "spec.claimRef.namespace", namespace_) &&
			       grant_directory_is_private(directory, json_text(volume, "metadata.name"),
							  namespace_)
		       ? directory
		       : NULL;
}
