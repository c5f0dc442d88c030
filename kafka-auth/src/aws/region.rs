//! Finds a cluster's region in a host name.

/// The regions of the AWS SDK's partition table. A pattern would also match names that a company
/// gave its own sites.
const REGIONS: &str = "af-south-1 ap-east-1 ap-east-2 ap-northeast-1 ap-northeast-2 ap-northeast-3 ap-south-1 ap-south-2 \
    ap-southeast-1 ap-southeast-2 ap-southeast-3 ap-southeast-4 ap-southeast-5 ap-southeast-6 ap-southeast-7 ca-central-1 ca-west-1 \
    cn-north-1 cn-northwest-1 eu-central-1 eu-central-2 eu-isoe-west-1 eu-north-1 eu-south-1 eu-south-2 eu-west-1 eu-west-2 eu-west-3 \
    eusc-de-east-1 il-central-1 me-central-1 me-south-1 mx-central-1 sa-east-1 us-east-1 us-east-2 us-gov-east-1 us-gov-west-1 \
    us-iso-east-1 us-iso-west-1 us-isob-east-1 us-isob-west-1 us-isof-east-1 us-isof-south-1 us-west-1 us-west-2";

/// The region in the lower-case host name of an MSK broker. In another name, such as a proxy's, it
/// is the last known region that the name contains.
pub fn region_of(host: &str) -> Option<&str> {
    of_broker(host).or_else(|| {
        // A cluster's own name comes first, and may mention another region.
        let found = REGIONS
            .split(' ')
            .filter_map(|region| Some((host.rfind(region)?, region)));
        found.max().map(|(_, region)| region)
    })
}

/// The region in a host name such as `….kafka.eu-west-1.amazonaws.com`, even if it is newer than
/// [`REGIONS`].
fn of_broker(host: &str) -> Option<&str> {
    let host = host.trim_end_matches('.');
    let prefix = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"]
        .iter()
        .find_map(|suffix| host.strip_suffix(suffix))?;
    let mut labels = prefix.rsplit('.');
    let region = labels.next()?;
    let service = labels.next()?;
    service.starts_with("kafka").then_some(region)
}
