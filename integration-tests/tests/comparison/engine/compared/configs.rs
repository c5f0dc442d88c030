//! How the responses about configurations become fields.

use kafka_protocol::messages::{
    ApiKey, DescribeConfigsRequest, DescribeConfigsResponse, IncrementalAlterConfigsRequest,
};

use super::{Compared, Fields, Names};

impl Compared for DescribeConfigsRequest {
    const API: ApiKey = ApiKey::DescribeConfigs;

    /// Indexes the configurations by name.
    fn fields(response: &DescribeConfigsResponse, _names: &Names) -> Fields {
        let mut without = response.clone();
        let mut fields = Fields::default();
        for (index, result) in without.results.iter_mut().enumerate() {
            for config in result.configs.drain(..) {
                let path = format!("results[{index}].configs[{}]", config.name.as_str());
                fields.extend(&path, Fields::of(&config));
            }
        }
        fields.append(Fields::of(&without));
        fields
    }
}

impl Compared for IncrementalAlterConfigsRequest {
    const API: ApiKey = ApiKey::IncrementalAlterConfigs;
}
