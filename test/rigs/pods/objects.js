/** The fields of Kubernetes' objects that the stand-ins read. */
export function isReady({ metadata, status: { conditions = [] } }) {
    if (metadata.deletionTimestamp !== undefined)
        return false;
    return conditions.some(({ type, status }) => type === 'Ready' && status === 'True');
}
