//! Tests of validation messages, parsing, inheritance, printing and compilation.

use std::time::Duration;

use crdb_keys::layout;
use expect_test::expect;

use super::*;

const DATABASE: u64 = 104;
const TABLE: u64 = 105;

fn rules() -> Rules {
    let tier = |value: &str| vec![("region".to_owned(), value.to_owned())];
    Rules { range_max_bytes_min: 64 << 20, localities: ["eu", "us"].map(tier).into() }
}

fn table() -> ZonePath {
    ZonePath::table(DATABASE, TABLE)
}

/// Builds a change from field names and values, as SQL would. The value `parent` copies from the
/// parent zone.
fn set(fields: &[(&str, &str)]) -> Result<ZoneChange, ZoneError> {
    let each = fields.iter().map(|(name, value)| {
        let field = Field::find(name)?;
        let value = match (field.kind(), *value) {
            (_, "parent") => None,
            (FieldKind::Int, value) => Some(FieldValue::Int(value.parse().expect("a number"))),
            (FieldKind::Bool, value) => Some(FieldValue::Bool(value == "true")),
            (FieldKind::Text, value) => Some(FieldValue::Text(value.to_owned())),
        };
        Ok((field, value))
    });
    Ok(ZoneChange::Set(each.collect::<Result<_, ZoneError>>()?))
}

/// Applies a change that must be valid.
fn change(zones: &mut ZoneConfigs, path: &ZonePath, change: &ZoneChange) -> ChangeOutcome {
    let changed = zones.change(path, change, &rules()).expect("it is allowed");
    let mut stored: Vec<(u64, ZoneConfig)> =
        zones.stored().map(|(id, own)| (id, own.clone())).collect();
    match &changed {
        ChangeOutcome::Nothing(_) => return changed,
        ChangeOutcome::Store(config) => {
            stored.retain(|(id, _)| *id != path.id());
            stored.push((path.id(), config.clone()));
        }
        ChangeOutcome::Remove => stored.retain(|(id, _)| *id != path.id()),
    }
    *zones = stored.into_iter().collect();
    changed
}

#[test]
fn alternatives_allow_only_their_values_and_survive_printing() {
    let text = r#"["+region=eu|ap", -region=ap]"#;
    let fields =
        [("constraints", text), ("num_voters", "3"), ("voter_constraints", "[+region=eu]")];
    let changed = change(&mut ZoneConfigs::default(), &table(), &set(&fields).unwrap());
    let ChangeOutcome::Store(config) = changed else { panic!("{changed:?}") };
    assert!(config.has_alternatives());
    let sets = config.constraints.unwrap();
    assert_eq!(constraint::text(&sets), text);
    let allows = |tier| sets[0].constraints[0].allows_tiers([tier].into_iter());
    let tiers = [("region", "ap"), ("region", "eu|ap"), ("region", "e"), ("zone", "eu")];
    assert_eq!(tiers.map(allows), [true, true, false, false]);
}

/// Changes that are refused, as fields with their values.
const REFUSED: &[&[(&str, &str)]] = &[
    &[("num_replicas", "0")],
    &[("num_replicas", "-1")],
    &[("num_replicas", "2")],
    &[("num_replicas", "3000000000")],
    &[("num_replicas", "5"), ("num_voters", "2")],
    &[("num_replicas", "3"), ("num_voters", "5")],
    &[("range_max_bytes", "100000000")],
    &[("range_min_bytes", "0"), ("range_max_bytes", "1000")],
    &[("range_min_bytes", "-1"), ("range_max_bytes", "100000000")],
    &[("range_min_bytes", "100000000"), ("range_max_bytes", "100000000")],
    &[("gc.ttlseconds", "0")],
    &[("constraints", "{\"+region=eu\": 1}")],
    &[("num_replicas", "3"), ("constraints", "{\"-region=eu\": 1}")],
    &[("num_replicas", "3"), ("constraints", "{\"+region=eu\": 0}")],
    &[("num_replicas", "3"), ("constraints", "{+region=eu: 2, +region=us: 2}")],
    &[("constraints", "[region=eu]")],
    &[("constraints", "[+region=eu, +region=us]")],
    &[("constraints", "[+region=eu, -region=eu]")],
    &[("constraints", "[+region=mars]")],
    &[("constraints", "[+region=mars|moon]")],
    &[("constraints", "[+region=eu|ap, +region=us]")],
    &[("constraints", "[-region=eu|us, +region=us]")],
    &[("constraints", "[-region=mars, +region=]")],
    &[("constraints", "+region=eu")],
    &[("constraints", "[1]")],
    &[("constraints", "[")],
    &[("voter_constraints", "[+region=eu]")],
    &[("num_voters", "3"), ("voter_constraints", "[-region=eu]")],
    &[("lease_preferences", "[[+region=eu]]")],
    &[("constraints", "[]"), ("lease_preferences", "[[]]")],
    &[("num_replicas", "3"), ("num_replicas", "5")],
    &[("replicas", "3")],
    &[("num_voters", "1"), ("voter_constraints", "{+region=eu: 2}")],
    &[("num_voters", "3"), ("voter_constraints", "[+region=eu]"), ("constraints", "[-region=eu]")],
    // Unsupported features.
    &[("constraints", "[+ssd]")],
    &[("global_reads", "true")],
];

#[test]
fn invalid_configurations_are_rejected_with_a_reason() {
    let mut out = String::new();
    for case in REFUSED {
        let changed =
            set(case).and_then(|change| ZoneConfigs::default().change(&table(), &change, &rules()));
        out.push_str(&match changed {
            Ok(changed) => format!("{changed:?}\n"),
            Err(ZoneError::Unsupported(feature)) => format!("unsupported: {feature}\n"),
            Err(error) => format!("{error}\n"),
        });
    }
    expect![[r#"
        at least one replica is required
        at least one replica is required
        at least 3 replicas are required for multi-replica configurations
        num_replicas 3000000000 is out of range
        at least 3 voting replicas are required for multi-replica configurations
        num_voters cannot be greater than num_replicas
        range_min_bytes and range_max_bytes must be set together
        RangeMaxBytes 1000 less than minimum allowed 67108864
        RangeMinBytes -1 less than minimum allowed 0
        RangeMinBytes 100000000 is greater than or equal to RangeMaxBytes 100000000
        GC.TTLSeconds 0 less than minimum allowed 1
        when per-replica constraints are set, num_replicas must be set as well
        only required constraints (prefixed with a '+') can be applied to a subset of replicas
        constraints must apply to at least one replica
        the number of replicas specified in constraints (4) cannot be greater than the number of replicas configured for the zone (3)
        constraints must either be required (prefixed with a '+') or prohibited (prefixed with a '-')
        incompatible zone constraints: "+region=eu" and "+region=us"
        incompatible zone constraints: "+region=eu" and "-region=eu"
        constraint "+region=mars" matches no existing nodes within the cluster - did you enter it correctly?
        constraint "+region=mars|moon" matches no existing nodes within the cluster - did you enter it correctly?
        incompatible zone constraints: "+region=eu|ap" and "+region=us"
        incompatible zone constraints: "-region=eu|us" and "+region=us"
        constraint "+region=" must have the form +key=value
        invalid constraints format. expected an array of strings or a map of strings to ints
        invalid constraints format. expected an array of strings or a map of strings to ints
        invalid constraints format. expected an array of strings or a map of strings to ints
        when voter_constraints are set, num_voters must be set as well
        voter_constraints cannot contain prohibitive constraints
        lease preferences can not be set unless the constraints are explicitly set as well
        every lease preference must include at least one constraint
        duplicate zone config parameter: "num_replicas"
        unsupported zone config parameter: "replicas"
        the number of replicas specified in voter_constraints (2) cannot be greater than the number of voters configured for the zone (1)
        incompatible zone constraints: "-region=eu" and "+region=eu"
        unsupported: with constraints on attributes of nodes
        Store(ZoneConfig { range_min_bytes: None, range_max_bytes: None, gc_ttl_seconds: None, global_reads: Some(true), num_replicas: None, num_voters: None, constraints: None, voter_constraints: None, lease_preferences: None, owner: None })
    "#]].assert_eq(&out);
    let yaml = ["num_replicas:", "gc: {ttlseconds: x}", "gc: {ttl: 1}", "- 1", "a: [", "x: 1"];
    let mut out = String::new();
    for text in yaml {
        let changed = ZoneChange::Yaml(text.to_owned());
        let error = ZoneConfigs::default().change(&table(), &changed, &rules()).unwrap_err();
        out.push_str(&format!("{error}\n"));
    }
    expect![[r#"
        unsupported NULL value for "num_replicas"
        unable to parse zoneConfig file: the value of gc.ttlseconds has the wrong type: write it without quotes or units
        unsupported zone config parameter: "gc.ttl"
        unable to parse zoneConfig file: expected a mapping of fields, such as num_replicas: 3
        unable to parse zoneConfig file: did not find expected node content at line 2 column 1, while parsing a flow node
        unsupported zone config parameter: "x"
    "#]].assert_eq(&out);
}

#[test]
fn a_field_comes_from_the_nearest_object_that_sets_it() {
    let mut zones = ZoneConfigs::default();
    let (database, default) = (ZonePath::database(DATABASE), ZonePath::named(NamedZone::Default));
    assert_eq!(zones.source(&table()), default.id());
    change(&mut zones, &database, &set(&[("num_replicas", "5")]).unwrap());
    assert_eq!(zones.source(&table()), DATABASE);
    change(&mut zones, &table(), &set(&[("gc.ttlseconds", "60")]).unwrap());
    change(&mut zones, &default, &set(&[("gc.ttlseconds", "90"), ("num_replicas", "7")]).unwrap());
    let effective = zones.effective(&table());
    assert_eq!((effective.num_replicas, effective.gc_ttl_seconds), (Some(5), Some(60)));
    // A value copied from the parent does not follow later changes of the parent.
    change(&mut zones, &table(), &set(&[("num_replicas", "parent")]).unwrap());
    change(&mut zones, &database, &ZoneChange::Discard);
    assert_eq!(zones.effective(&table()).num_replicas, Some(5));
    change(&mut zones, &table(), &ZoneChange::Default);
    assert_eq!(zones.own(TABLE), Some(ZoneConfig::default()));
    assert_eq!(zones.effective(&table()).num_replicas, Some(7));
    assert_eq!(change(&mut zones, &table(), &ZoneChange::Discard), ChangeOutcome::Remove);
    assert_eq!(change(&mut zones, &table(), &ZoneChange::Discard), ChangeOutcome::Nothing(false));
    // System zones keep their built-in values, and a discard restores them.
    let meta = ZonePath::named(NamedZone::Meta);
    change(&mut zones, &meta, &set(&[("gc.ttlseconds", "10")]).unwrap());
    assert_eq!(zones.effective(&meta).num_replicas, Some(5));
    change(&mut zones, &meta, &ZoneChange::Discard);
    assert_eq!(zones.effective(&meta).gc_ttl_seconds, Some(3600));
    zones.change(&default, &ZoneChange::Discard, &rules()).unwrap_err();
}

#[test]
fn a_yaml_document_inherits_the_fields_it_requires() {
    let mut zones = ZoneConfigs::default();
    let yaml = "range_max_bytes: 200000000\nconstraints: {+region=eu: 2}";
    change(&mut zones, &table(), &ZoneChange::Yaml(yaml.to_owned()));
    let own = zones.own(TABLE).unwrap();
    let sizes = (own.range_min_bytes, own.range_max_bytes);
    assert_eq!(sizes, (Some(128 << 20), Some(200_000_000)));
    assert_eq!((own.num_replicas, own.gc_ttl_seconds), (Some(3), None));
}

#[test]
fn printed_configurations_parse_back() {
    let yaml = "num_replicas: 5\nconstraints: {'+region=us': 2, '+region=eu,+zone=a b': 1}\n";
    let mut config = ZoneConfig::default();
    config.set_from_yaml(yaml).unwrap();
    config.lease_preferences =
        Some(constraint::parse_preferences("[[+region=eu], [+a=b, -c=d]]").unwrap());
    let default = ZoneConfigs::default().effective(&ZonePath::named(NamedZone::Default));
    let texts = [
        default.to_sql("RANGE default"),
        default.to_yaml(),
        config.to_sql("TABLE t"),
        config.to_yaml(),
        ZoneConfig::default().to_sql("TABLE t"),
        ZoneConfig::default().to_yaml(),
    ];
    expect![[r#"
        ALTER RANGE default CONFIGURE ZONE USING
            range_min_bytes = 134217728,
            range_max_bytes = 536870912,
            gc.ttlseconds = 14400,
            num_replicas = 3,
            constraints = '[]',
            lease_preferences = '[]'
        range_min_bytes: 134217728
        range_max_bytes: 536870912
        gc:
          ttlseconds: 14400
        num_replicas: 3
        constraints: []

        ALTER TABLE t CONFIGURE ZONE USING
            num_replicas = 5,
            constraints = '{"+region=eu,+zone=a b": 1, +region=us: 2}',
            lease_preferences = '[[+region=eu], [+a=b, -c=d]]'
        num_replicas: 5
        constraints: {"+region=eu,+zone=a b": 1, +region=us: 2}
        lease_preferences: [[+region=eu], [+a=b, -c=d]]

        ALTER TABLE t CONFIGURE ZONE USING DEFAULT
        {}
    "#]]
    .assert_eq(&texts.join("\n").replace('\t', "    "));
    for config in [config, default, ZoneConfig::default()] {
        assert_eq!(ZoneConfig::decode(&config.encode()), Ok(config.clone()));
        let mut again = ZoneConfig::default();
        again.set_from_yaml(&config.to_yaml()).unwrap();
        // A document leaves empty lease preferences out.
        let preferences = again.lease_preferences.take().unwrap_or_default();
        assert_eq!(preferences, config.lease_preferences.clone().unwrap_or_default());
        again.lease_preferences.clone_from(&config.lease_preferences);
        assert_eq!(again, config);
    }
    assert!(ZoneConfig::decode(&[0xff]).is_err());
}

#[test]
fn stores_get_the_configuration_of_each_key() {
    let mut zones = ZoneConfigs::default();
    change(&mut zones, &table(), &set(&[("num_replicas", "5"), ("gc.ttlseconds", "9")]).unwrap());
    let system = ZonePath::named(NamedZone::System);
    let named = |zone: NamedZone| Some((zone.span()?, ZonePath::named(zone)));
    let of_table = |id| (layout::table_span(id), ZonePath::table(DATABASE, id));
    let compiled = |zones: &ZoneConfigs| {
        let named = NamedZone::ALL.into_iter().filter_map(named);
        let configs = zones.span_configs(named.chain([TABLE - 2, TABLE].map(of_table)));
        let at = |key: &[u8]| {
            let config = configs.at(key);
            (config.replicas, config.live_voters_min, config.gc_ttl.as_secs())
        };
        [
            at(&layout::KEY_MIN),
            at(&layout::liveness_span().start),
            at(&layout::catalog_version_key()),
            at(&layout::table_prefix(TABLE - 1)),
            at(&layout::table_prefix(TABLE)),
            at(&layout::table_prefix(TABLE + 1)),
        ]
    };
    let (meta, liveness, rest) = ((5, 3, 3600), (5, 3, 600), (3, 3, 14_400));
    assert_eq!(compiled(&zones), [meta, liveness, (5, 3, 14_400), rest, (5, 5, 9), rest]);
    // An explicitly configured count of five also raises the under-replication threshold.
    change(&mut zones, &system, &set(&[("num_replicas", "5")]).unwrap());
    change(&mut zones, &ZonePath::database(DATABASE), &set(&[("gc.ttlseconds", "7")]).unwrap());
    assert_eq!(compiled(&zones), [meta, liveness, (5, 5, 14_400), rest, (5, 5, 9), rest]);
    assert!(zones.compiled(&system).is_system && !zones.compiled(&table()).is_system);
    let configs = zones.span_configs([of_table(TABLE + 1)]);
    assert_eq!(configs.at(&layout::table_prefix(TABLE + 1)).gc_ttl, Duration::from_secs(7));
}

#[test]
fn a_configuration_is_replaced_whole() {
    let mut zones = ZoneConfigs::default();
    let first = [("num_replicas", "5"), ("gc.ttlseconds", "600"), ("constraints", "[+region=eu]")];
    change(&mut zones, &table(), &set(&first).expect("fields"));
    let own = zones.own(TABLE).expect("it has one");

    // Writing back the current fields changes nothing.
    let same = change(&mut zones, &table(), &ZoneChange::Replace(own.fields()));
    assert_eq!(same, ChangeOutcome::Nothing(true));
    assert_eq!(ZoneConfig::decode(&own.encode()), Ok(own));

    let fields = vec![(Field::NumReplicas, FieldValue::Int(3))];
    change(&mut zones, &table(), &ZoneChange::Replace(fields));
    let left = ZoneConfig { num_replicas: Some(3), ..ZoneConfig::default() };
    assert_eq!(zones.own(TABLE), Some(left));
}
